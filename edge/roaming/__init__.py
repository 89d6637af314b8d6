"""Roaming: stations change access points, steered by a controller or on their own (docs/compare/motion.md).

Start at `controller`, which chooses the access points. It exchanges `messages` with each `access_point`, and
through them with each `station`. `radio` says what they measure.
"""
