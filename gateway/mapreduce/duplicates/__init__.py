"""Finds the records that several input files share, so that each counts once. Start at `planning`."""
