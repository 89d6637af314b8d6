"""Error messages that point a job's author to the failing line and record."""

from __future__ import annotations

import re
import traceback
from os.path import basename

from gateway.mapreduce.data.line import Line
from underlay.errors import BirdhouseError

OBJECT_FILE = "<job>"
"""The file name of a job that was built in a script or a notebook."""
MODULES_PREFIX = "birdhouse_modules_"
"""Begins the name of the package that holds one job's own modules."""
_RECORD_TYPES = frozenset({"Record", "Row", "UnnumberedRow"})


class JobFailed(BirdhouseError):
    """A job is invalid or has failed. The message names the job and, if known, the line and the record."""


class NoOutput(JobFailed):
    """Some records are bad, and the others give no output."""


def describe_error(error: BaseException, file: str, where: str = "", record: str = "") -> str:
    """Format an exception from the user function `where`, with its innermost line in the job file.

    >>> try:
    ...     exec(compile("{}['celsius']", "hourly.py", "exec"))
    ... except KeyError as error:
    ...     describe_error(error, "hourly.py", "mapper", "cam3:17")
    "hourly.py:1: KeyError: 'celsius', in the mapper, at the record cam3:17"
    """
    line = _line_in_job(error, file)
    text = str(error.msg) if isinstance(error, SyntaxError) else str(error)
    if isinstance(error, MemoryError):
        text = "the job's memory_mb is used up"
    elif hint := _hint(error, where):
        text += f" ({hint})"
    text = re.sub(rf"{MODULES_PREFIX}\w+\.", "", text)
    place = f"{file}:{line}" if line else file
    description = ": ".join(filter(None, (place, _place_in_module(error, file), type(error).__name__, text)))
    if where:
        description += f", in the {where}"
    if record:
        description += f", at the record {record}"
    return description


def too_many_failures(job: str, failed_max: int, example: str) -> str:
    """The error for more failed records than the job allows. `example` is one record's error."""
    return f"job {job}: more than {failed_max} records fail: {example}"


def only_failures(job: str, failed: int, example: str) -> str:
    """The error if some records are bad, and all map tasks finished without emitting anything."""
    return f"job {job}: {example} ({failed} records fail, and no other gives any output)"


def _hint(error: BaseException, where: str) -> str:
    """The usual cause of an error in a job's code and its fix, or an empty string."""
    if isinstance(error, ModuleNotFoundError):
        return (
            "install it on every worker, or put it beside the job and import it at the top; "
            "a gateway takes such modules up to 40 KiB"
        )
    if not isinstance(error, AttributeError | TypeError):
        return ""
    # Python names the type of the object that did not fit.
    words = set(re.findall(r"\w+", str(error)))
    if where in ("reducer", "combiner") and "list" in words:
        return "a tuple or set that the mapper yields arrives as a list; convert it, as in map(tuple, values)"
    is_text_method = isinstance(error, AttributeError) and hasattr(str, error.name or "")
    is_used_as_text = is_text_method or isinstance(error, TypeError)
    if Line.__name__ in words:
        as_table = "if it is a table, name its columns with --columns"
        if "subscriptable" in words:
            return f"the file is read as text, so use line.text; {as_table}"
        if is_used_as_text:
            return "the mapper gets a Line and not a string; its text is line.text"
        return f"the file is read as text; {as_table}"
    if is_used_as_text and words & _RECORD_TYPES:
        return "the mapper gets a parsed record and not a line; use record.value or record.fields[COLUMN]"
    return ""


def _place_in_module(error: BaseException, file: str) -> str:
    """The innermost file and line among the job's own modules, or an empty string."""
    if isinstance(error, SyntaxError) and error.filename and error.filename != file:
        return f"{basename(error.filename)}:{error.lineno}"
    place = ""
    for frame, number in traceback.walk_tb(error.__traceback__):
        if str(frame.f_globals.get("__name__")).startswith(MODULES_PREFIX):
            place = f"{basename(frame.f_code.co_filename)}:{number}"
    return place


def _line_in_job(error: BaseException, file: str) -> int:
    """The innermost line of the job's own code that led to the error, or 0 if there is none."""
    if isinstance(error, SyntaxError) and error.filename == file:
        return error.lineno or 0
    line = 0
    for frame, number in traceback.walk_tb(error.__traceback__):
        # A job object has no file. Its functions come from the user's script or notebook.
        in_users_script = file == OBJECT_FILE and frame.f_globals.get("__name__") == "__main__"
        if frame.f_code.co_filename == file or in_users_script:
            line = number
    return line
