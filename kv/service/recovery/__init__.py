"""Disaster recovery: backing up a store, restoring it, and founding a group again from one disk."""
