"""Specs for short campaigns: without faults, with random crashes, and with a crash that fails the run."""

CALM = """
name = "tiny"
duration_s = 14
warmup_s = 1
deadline_s = 2
architectures = ["star"]
network = { shape = "star", birdhouses = 3 }
links.radio.profile = "ethernet-100m"
"""
SPEC = CALM + 'random_fault = [{ devices = "cam*", mtbf_s = 5, mttr_s = 0.5 }]\n'
PLANTED = SPEC + 'fault = [{ at_s = 4.3, kind = "crash", device = "hub" }]\nexpect.delivery_ratio = ">= 0.5"'
