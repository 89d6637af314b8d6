"""Laws that every run must obey, over random specs."""
