"""What a network says about its radios: where they are, how well they hear each other, and their rules.

Nothing here changes during a run. `underlay.access` plays out the transmissions.
"""
