"""Finds files, and turns each format into delimited UTF-8 text. Start with `blocks`.

- Which files are meant? `locations` and `s3`. Which have no rows? `empty_files`.
- How are they opened? `containers` and `json_lines`. Who reports a guessed encoding? `encodings`.
- Who limits a line's length, and drops padding? `lines`. Was the last row cut off? `last_rows`.
- Which process reads them for detection? `per_file`.
- Who removes the rows that are not records, for all readers? `row_repairs`.
"""
