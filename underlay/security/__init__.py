"""Certificates, TLS and credentials of a service."""
