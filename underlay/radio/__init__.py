"""Radio channels: how well devices hear each other, and who may send when."""
