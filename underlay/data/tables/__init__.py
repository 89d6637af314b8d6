"""Reads users' tables of readings, for jobs and for sensors.

`sniffing` finds a file's `Layout` once, and `series` checks it against the data. `blocks` turns every file
format into delimited UTF-8 text, and `rows` turns that text into readings. `survey` describes a table.
"""
