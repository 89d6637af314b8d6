"""The files of the virtual machine, and a test that boots it (docs/virtual-machine.md)."""
