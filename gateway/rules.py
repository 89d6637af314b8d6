"""Diagnostics about jobs and the gateway."""
