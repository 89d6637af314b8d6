"""The parts of a replica that serve its operator: behaviour on a full disk, and snapshots for backups."""
