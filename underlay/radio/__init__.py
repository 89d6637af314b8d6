"""Radio channels: where devices are, how well they hear each other, and who may send when."""
