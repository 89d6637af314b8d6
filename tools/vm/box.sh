#!/usr/bin/env bash
# Builds a box of Debian 12 for libvirt on amd64, and adds it to your boxes, where the Vagrantfile finds it.
# Run it as the user who runs Vagrant. It uses sudo for image.sh.
set -euo pipefail

(($# == 0)) || { echo "usage: box.sh" >&2; exit 2; }
[[ $(uname -sm) == "Linux x86_64" ]] || { echo "box: needs Linux on an Intel or AMD processor" >&2; exit 1; }
hash vagrant 2>/dev/null || { echo "box: install Vagrant and vagrant-libvirt first" >&2; exit 1; }

work=$(mktemp -d -p /var/tmp) # /tmp may be too small
trap 'rm -rf "$work"' EXIT
build=(bash "$(dirname "${BASH_SOURCE[0]}")/image.sh" "$work")
((EUID == 0)) || build=(sudo "${build[@]}")
"${build[@]}"

cd "$work"
echo '{"provider": "libvirt", "format": "qcow2", "virtual_size": 20}' >metadata.json
cat >Vagrantfile <<'RUBY'
Vagrant.configure("2") do |config|
  # Without KVM, a busy host makes the machine miss the default limits.
  config.vm.boot_timeout = 900
  config.ssh.connect_timeout = 300
  config.vm.provider "libvirt" do |machine|
    machine.graphics_type = "none"
    machine.driver = "qemu" unless File.exist?("/dev/kvm")
  end
end
RUBY
tar -c -f debian.box metadata.json Vagrantfile box.img
vagrant box add --force --name birdhouse-debian-12 debian.box
echo "box: for $(id -un), the next step is: vagrant up --provider libvirt"
