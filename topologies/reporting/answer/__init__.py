"""Ranks the contenders of a comparison and states the result in a few sentences."""
