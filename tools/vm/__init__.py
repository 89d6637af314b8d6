"""The files of the virtual machine, and a test that boots it (docs/start/virtual-machine.md)."""
