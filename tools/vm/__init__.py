"""The files of the virtual machine (docs/start/virtual-machine.md), and a test that boots it."""
