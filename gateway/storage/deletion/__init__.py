"""Deletes a device's readings after a preview, and never one that the preview did not count.

A time range cannot give that promise: a camera may upload last week's pictures while the administrator reads
the preview. So the preview consists of *parts*, which list a digest of each reading, and the client sends
them back. A digest does not depend on whether the reading is packed. The gateways keep no state, so any
request can be repeated at any of them.

`messages` has the requests, `scripts` executes them in the store, and `digests` identifies the readings.
`gateway.service.admin.deletion` sends the requests, and `gateway.deletion_requests` answers them.
"""
