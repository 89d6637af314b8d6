"""Moved."""

from underlay.hosting.secure_listener import Caller, SecureListener

__all__ = ["Caller", "SecureListener"]
