"""Radio channels: how well devices hear each other."""
