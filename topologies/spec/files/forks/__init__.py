"""Substitutes for Containernet and Mininet-WiFi, so that their scripts can be read without them."""
