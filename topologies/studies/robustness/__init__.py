"""`compare --robust`: does the winner of a comparison depend on what Birdhouse assumed?"""
