"""Diagnostics about the emulation and this machine."""
