"""Reads users' tables of readings, for jobs and for sensors.

`series` gives each file its `Layout` once, by `detection` or from a `schema`. `blocks` turns every file
format into delimited UTF-8 text, and `rows` turns that text into readings. `survey` describes a table.
"""
