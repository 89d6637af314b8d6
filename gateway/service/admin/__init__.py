"""An administrator's tasks, as clients of the HTTP API.

`deletion` previews and deletes readings, and `photograph_export` saves photographs as files.
`inventory` lists the devices and kinds that both look at. `time_bounds` guards against mistyped dates.
"""
