"""Keys that describe one store's own past. An online restore never copies them from a backup.

Such a restore merges two histories, and keeps one value for each key. What a client has noted about the
origin of a value is then no longer reliable. So the client stores a random `IDENTITY` if there is none, and
trusts its notes only while that lasts. A restore replaces it with `RESTORING` and a random suffix before
its first write, and deletes it at its end.

To act on its notes, the client writes a *hold*, in a transaction that watches and rewrites the identity. No
restore begins while a hold exists. Its value tells the user why.
"""

PREFIX = b"birdhouse:{history}:"
IDENTITY = PREFIX + b"identity"
HOLDS = PREFIX + b"hold:"
RESTORING = b"restoring"
