"""The parts of a gateway that only experiments use.

- How do emulated devices find each other by name? `dns`.
- Which evidence does the verdict get? `auditing`.
"""
