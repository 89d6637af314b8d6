"""Reads what the Vagrantfile gives a VirtualBox machine.

The library of Debian's `vagrant` package evaluates the file. That needs no VirtualBox, no box and no network.
"""

import json
import os
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path

DESCRIBE = """
require "vagrant"
vm = Vagrant::Environment.new.vagrantfile.machine_config(:default, :virtualbox, nil, nil, false)[:config].vm
hardware = vm.get_provider_config(:virtualbox).customizations.to_h { |_, command| command.last(2) }
folder = vm.synced_folders.values.first
ports = vm.networks.filter_map { |kind, port| port if kind == :forwarded_port && port[:protocol] != "udp" }
puts JSON.generate(
  cpus: hardware["--cpus"].to_i,
  memory_mb: hardware["--memory"].to_i,
  folder: folder[:guestpath],
  rsync_options: folder[:rsync__args] + [".vagrant/", *folder[:rsync__exclude]].map { "--exclude=#{_1}" },
  provisioners: vm.provisioners.map { |provisioner| provisioner.config.inline },
  tcp_ports: ports.map { |port| [port[:host], port[:guest]] },
)
"""


@dataclass(frozen=True)
class Settings:
    """The Vagrantfile's settings, with the overrides for VirtualBox."""

    cpus: int
    memory_mb: int
    folder: str
    """Where the machine has its copy of the checkout."""
    rsync_options: list[str]
    provisioners: list[str]
    """Shell commands that run as root."""
    tcp_ports: dict[int, int]
    """The machine's port for each forwarded port of the host."""


def read_settings(checkout: Path) -> Settings:
    """Evaluate the checkout's Vagrantfile, without touching the user's own boxes and machines."""
    with tempfile.TemporaryDirectory() as home:
        environment = os.environ | {
            "VAGRANT_CWD": str(checkout),
            "VAGRANT_HOME": home,
            "VAGRANT_DOTFILE_PATH": f"{home}/machines",
            "VAGRANT_CHECKPOINT_DISABLE": "1",
        }
        values = json.loads(subprocess.check_output(["/usr/bin/ruby", "-e", DESCRIBE], env=environment))
    values["tcp_ports"] = dict(values["tcp_ports"])
    return Settings(**values)
