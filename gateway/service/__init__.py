"""`birdhouse serve`: the gateway and the store for real sensors, on one machine or several."""
