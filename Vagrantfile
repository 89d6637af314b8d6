# A machine with Mininet, for whoever has none: `vagrant up`, then `vagrant ssh -c 'cd /vagrant && make demo'`.
# The reports are then at http://127.0.0.1:8000/. See docs/start/virtual-machine.md.

require "digest"

# On Apple silicon, Ruby may be an Intel program that does not know the real processor.
arm = RbConfig::CONFIG["host_cpu"].match?(/arm64|aarch64/) ||
      (RUBY_PLATFORM.include?("darwin") && `sysctl -in hw.optional.arm64`.strip == "1")
cpus = 2
memory_mb = 4096

# The ports of the reports and of `birdhouse up`: HTTP, MQTT, CoAP and its ingest, DNS, and Redis on up to five storage hosts.
redis = (6379..6383).to_a
ports = { "tcp" => [8000, 8080, 1883, 5353, *redis], "udp" => [5683, 5684, 5353] }
other_host_port = { 5353 => 8053 } # multicast DNS has 5353 on most desktops
host_port = ->(port) { other_host_port.fetch(port, port) }

# Canonical hosts this box itself. The boxes of Debian and Bento come from HCP Vagrant, which closes on 2026-12-31.
ubuntu_box_url = "https://cloud-images.ubuntu.com/jammy/current/jammy-server-cloudimg-amd64-vagrant.box"
own_box, own_box_url = %w[BIRDHOUSE_BOX BIRDHOUSE_BOX_URL].map { |name| ENV[name] unless ENV[name].to_s.empty? }
# Vagrant caches boxes by name, so each URL needs its own.
own_box ||= "birdhouse-#{Digest::SHA256.hexdigest(own_box_url)[0, 8]}" if own_box_url

# A box of Debian that was downloaded earlier, or that a mirror has, serves until box.sh has built this one.
built_box = "birdhouse-debian-12"
has_built_box = Dir.glob("boxes/#{built_box}/**/metadata.json", base: Vagrant.user_data_path).any?

unbuilt_box = Class.new(Vagrant::Errors::VagrantError) do
  error_message <<~TEXT
    There is no box for libvirt yet. This command builds one from Debian's packages, with sudo:

        tools/vm/box.sh

    Then run `vagrant up` again. See docs/start/virtual-machine.md.
  TEXT
end

missing_box = Class.new(Vagrant::Errors::VagrantError) do
  error_message <<~TEXT
    The box for this provider is not on your computer, and its source, HCP Vagrant,
    is not available after 2026-12-31. Do one of these:

    - On macOS or Linux, use Lima instead of Vagrant:
        limactl start --name birdhouse --set ".param.checkout = \\"$PWD\\"" tools/vm/lima.yaml
    - On an Intel or AMD processor, leave BIRDHOUSE_BOX unset and use VirtualBox:
        vagrant up --provider virtualbox
    - Set BIRDHOUSE_BOX_URL to the URL or path of a box of Debian 12, Ubuntu 22.04 or later.

    See "Vagrant's boxes" in CONTRIBUTING.md.
  TEXT
end

Vagrant.configure("2") do |config|
  Vagrant.require_version ">= 2.4" if arm # earlier versions cannot choose among a box's architectures
  config.vm.box = own_box || (arm ? "bento/debian-12" : "debian/bookworm64")
  config.vm.box_url = own_box_url if own_box_url
  config.vm.box_architecture = "arm64" if arm && !own_box
  config.vm.box_check_update = false unless own_box_url # the check would ask HCP Vagrant
  config.vm.hostname = "birdhouse"

  # A trigger knows the provider, and leaves the other commands alone.
  config.trigger.before :up do |trigger|
    trigger.name = "Check that the box is available"
    trigger.ruby do |_, machine|
      vm = machine.config.vm
      has_source = vm.box_url || Vagrant.server_url(vm.box_server_url) != Vagrant::DEFAULT_SERVER_URL
      next if machine.id || machine.box || has_source

      can_build = machine.provider_name == :libvirt && RUBY_PLATFORM.include?("linux") && !own_box && !arm
      raise can_build ? unbuilt_box : missing_box
    end
  end

  # Copied in, not shared: .venv holds paths of the machine that made it. `vagrant rsync` brings changes.
  # Without its leading slash, a pattern matches at any depth. Vagrant's default arguments include --delete,
  # which would remove the specs that were written in the machine.
  config.vm.synced_folder ".", "/vagrant", type: "rsync", rsync__args: ["--archive", "--copy-links"],
    rsync__exclude: ["/.venv/", "/build/", "/runs/", "__pycache__/", ".mypy_cache/"]

  %w[virtualbox libvirt parallels].each do |name|
    config.vm.provider name do |machine|
      machine.cpus = cpus
      machine.memory = memory_mb
    end
  end
  config.vm.provider "vmware_desktop" do |machine|
    machine.vmx["numvcpus"] = cpus.to_s
    machine.vmx["memsize"] = memory_mb.to_s
  end

  provision = "bash /vagrant/tools/vm/provision.sh vagrant"
  config.vm.provision "birdhouse", type: "shell", inline: provision

  # A forwarded connection acts as the owner of `birdhouse up`, so only the host's 127.0.0.1 may lead there.
  # Redis redirects clients by port number, so its ports must not move.
  forward = lambda do |vm, protocol, port, **guest|
    vm.network "forwarded_port", id: "#{protocol}#{port}", protocol: protocol, host: host_port.(port),
      host_ip: "127.0.0.1", auto_correct: !redis.include?(port), **guest
  end

  config.vm.provider "virtualbox" do |_, override|
    unless own_box || arm
      override.vm.box = "birdhouse-ubuntu-22.04"
      override.vm.box_url = ubuntu_box_url
    end
    # VirtualBox cannot forward to the machine's 127.0.0.1. It forwards to a relay, whose port has a 1 in front.
    relays = ports.flat_map { |protocol, numbers| [protocol].product(numbers) }
    relays.each { |protocol, port| forward.(override.vm, protocol, port, guest: "1#{port}".to_i) }
    override.vm.provision "birdhouse", type: "shell", inline: [provision, *relays.map { |r| r.join("@") }].join(" ")
  end

  config.vm.provider "libvirt" do |_, override|
    override.vm.box = built_box if has_built_box && !own_box
    # libvirt forwards through SSH.
    ports["tcp"].each { |port| forward.(override.vm, "tcp", port, guest: port, guest_ip: "127.0.0.1") }
  end

  # These providers may open a forwarded port on every address of the host. `vagrant ssh` forwards instead.
  %w[vmware_desktop parallels].each do |name|
    config.vm.provider name do |_, override|
      override.ssh.extra_args = ports["tcp"].map { |port| "-L127.0.0.1:#{host_port.(port)}:127.0.0.1:#{port}" }
    end
  end
end
