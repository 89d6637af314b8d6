"""Diagnostics about whether a network can carry its workload."""
