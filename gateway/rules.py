"""The diagnostics of jobs and of the gateway."""

from underlay.diagnostics import Rule

BAD_RECORDS = Rule("bad-records", "warning", "The job skipped records that it could not read or process.")
NO_MATCH = Rule("no-matching-records", "warning", "The job selects nothing from its input or from one file.")
FIELD_MISSING = Rule("field-missing", "warning", "The job reads a field that the records do not have.")
TEXT_FLAG = Rule("text-as-boolean", "warning", "A field holds text such as `false`, which is true in Python.")
MIXED_KINDS = Rule("mixed-kinds", "warning", "The job combines kinds, such as temperature and humidity.")
TIME_BOUND = Rule("ambiguous-time-bound", "warning", "`since` or `until` may not mean the intended time.")
UTC_WINDOWS = Rule("utc-windows", "warning", "The input is in local time, but the windows follow UTC.")
IMPLAUSIBLE_TIMES = Rule("implausible-times", "warning", "Some times are before 1800, in 1970 or after 2099.")
UNRELIABLE_GAPS = Rule("unreliable-gaps", "warning", "Sequence numbers are missing, shared or restarted.")
ZERO_EVENTS = Rule("zero-as-event", "warning", "A job that counts events also counts rows with the value 0.")
SUSPECT_SERIES = Rule("suspect-series", "warning", "Stored readings mix sensors or units, or lack a value.")
JOB_MISUSE = Rule("job-api-misuse", "warning", "The job's code has a likely bug, such as global state.")
MISSING_FONT = Rule("plot-font-missing", "warning", "No installed font has some characters of a job's plot.")
BAD_ROWS = Rule("bad-rows", "warning", "An import left out rows that it could not read or store.")
UNNAMED_KIND = Rule("unnamed-kind", "warning", "An imported table does not say what its values measure.")
PERMANENT_IMPORT = Rule("permanent-import", "warning", "An import cannot be undone.")
TOKEN_READABLE = Rule("token-file-readable", "warning", "Every user of this machine can read the token file.")
MISSPELLED_KIND = Rule("misspelled-kind", "warning", "A kind with limits looks like a misspelled usual kind.")

ESTIMATE = Rule("approximate-result", "note", "A distinct count is an estimate.")
COPIES_DROPPED = Rule("copies-dropped", "note", "Readings that occur several times are counted once.")
UNITS_CONVERTED = Rule("units-converted", "note", "Stored readings are converted to one unit.")
ROWS_UNUSED = Rule("rows-unused", "note", "Some rows have no value, or the job does not select them.")
SLOW_READ = Rule("slow-read", "note", "A large file was read row by row, which is slower than by column.")
SCHEMA_REMEMBERED = Rule("remembered-schema", "note", "Whether an import uses the schema of an earlier one.")
