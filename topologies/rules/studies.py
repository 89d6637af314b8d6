"""Diagnostics about campaigns, lifetime studies, questions and replays."""
