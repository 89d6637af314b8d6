# Stand-ins for Vagrant's providers, for test_vagrant_commands.py. They print each action, and download nothing.
RbConfig::CONFIG["host_cpu"] = ENV.fetch("TEST_PROCESSOR")

# Debian 12 has Vagrant 2.3, which lacks what the Vagrantfile needs on arm64.
Vagrant.define_singleton_method(:require_version) { |*| }
Vagrant.plugin("2").manager.config[:vm].attr_writer :box_architecture

printing_provider = Class.new(Vagrant.plugin("2", :provider)) do
  def initialize(machine)
    @machine = machine
  end

  def state
    Vagrant::MachineState.new(@machine.id ? :poweroff : :not_created, "", "")
  end

  def action(name)
    vm = @machine.config.vm
    report = "provider: #{name} from #{Array(vm.box_url).first || vm.box}, updates: #{vm.box_check_update}"
    vm.networks.each { |_, port| report += "\nforwards #{port[:protocol]} to #{port[:guest]}" }
    vm.provisioners.each { |provisioner| report += "\nruns #{provisioner.config.inline}" }
    Vagrant::Action::Builder.build(->(env) { env[:ui].info(report) })
  end
end

Class.new(Vagrant.plugin("2")) do
  name "printing providers"
  %i[virtualbox libvirt parallels vmware_desktop].each do |provider_name|
    provider(provider_name, parallel: provider_name == :libvirt) { printing_provider }
  end
end
