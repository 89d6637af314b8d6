"""The diagnostics of tables of readings."""

from underlay.diagnostics import Rule

ENCODING_GUESSED = Rule("encoding-guessed", "assumption", "The file is not UTF-8; its encoding was guessed.")
COLUMN_GUESSED = Rule("column-guessed", "assumption", "The header does not identify the value or the kind.")
HEADER_GUESSED = Rule("header-guessed", "assumption", "A line at the top may be a header or a row of data.")
TIME_COLUMN_GUESSED = Rule("time-column-guessed", "assumption", "Two columns could be the time, and differ.")
TIME_FORMAT_GUESSED = Rule("time-format-guessed", "assumption", "The format of the times was guessed.")
UTC_ASSUMED = Rule("utc-assumed", "assumption", "The times have no time zone and are read as UTC.")
DATED_DEVICES = Rule("dated-devices", "assumption", "Files whose names differ only in a date are one device.")
SEVERAL_SHEETS = Rule("several-sheets", "assumption", "Sheets with the same headings are read together.")
FILES_AS_DEVICES = Rule(
    "files-as-devices", "assumption", "Each file is read as a device, although several may share one."
)
DATE_FROM_NAME = Rule("date-from-name", "assumption", "The times have no date, so the file's name gives it.")
ERROR_CODE = Rule("error-code", "assumption", "An error code such as -9999 is read as no value.")
REPEATED_HOUR = Rule("repeated-hour", "assumption", "A local time occurs twice when the clocks go back.")

AMBIGUOUS_ZONE = Rule("ambiguous-timezone", "warning", "Some times lack the zone that others have.")
YEAR_GUESSED = Rule(
    "year-guessed", "warning", "The dates have no year, or two digits at either end may be it."
)
AMBIGUOUS_TIME = Rule("ambiguous-time", "warning", "The times may be in another format or another column.")
AMBIGUOUS_NUMBER = Rule("ambiguous-number", "warning", "A cell such as `1,234` can be read in two ways.")
OPTION_IGNORED = Rule("table-option-ignored", "warning", "A table option does not apply to this file.")
DATA_SKIPPED = Rule("data-skipped", "warning", "A sheet, line or column that may hold data is not read.")
MALFORMED_ROW = Rule("malformed-row", "warning", "A row has a stray quote, lacks a name or may be a total.")
MIXED_SERIES = Rule("mixed-series", "warning", "One series seems to hold the readings of several sensors.")
MIXED_UNITS = Rule("mixed-units", "warning", "Values that may differ in unit are used without conversion.")
SIMILAR_NAMES = Rule("similar-names", "warning", "Two devices or kinds have almost the same name.")
SENTINEL_VALUE = Rule("sentinel-value", "warning", "A number such as 999 may be an error code or a reading.")
NON_NUMERIC = Rule("non-numeric-values", "warning", "Some values cannot be read as numbers.")
DUPLICATES = Rule("duplicate-readings", "warning", "Identical readings are counted more than once.")
CONFLICTS = Rule("conflicting-readings", "warning", "A series has different values at the same time.")
