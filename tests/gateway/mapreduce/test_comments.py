"""Only what a job or a query does decides its result, its warnings and its errors."""

import ast
from random import Random

import pytest

from gateway.mapreduce.api import job_runs
from gateway.mapreduce.jobs import ready_made
from gateway.mapreduce.model.job import JobSource
from gateway.sql import job_sql
from gateway.tables.options import TableOptions
from underlay.errors import BirdhouseError

IMPORT = "from gateway.mapreduce import *\n"
PROBES = "station,sensor,time,temperature\n" + "".join(
    f"a,air,2024-06-01T10:{n}0Z,30\na,soil,2024-06-01T10:{n}1Z,10\n" for n in range(2)
)
KINDS = "device,kind,t_event,value,ok\na,motion,1,0,false\na,light,2,5,true\n"
CONFLICT = "device,kind,t_event,value,gain\n" + "".join(
    f"a,t,{min(n, 30)},{n},{n % 2}.5\n" for n in range(32)
)
MEAN = "job = Observations('temperature'){}.key('device').aggregate(mean=Mean())"
SUM = "def mapper(r):\n    yield 1, {}\njob = Job(mapper, lambda key, values: sum(values))"
CASES = {
    "declared": (IMPORT + MEAN.format(""), "in.csv", PROBES),
    "filtered": (IMPORT + MEAN.format(".where(lambda r: r.value > 0)"), "in.csv", PROBES),
    "no-match": (IMPORT + MEAN.format(""), "in.csv", KINDS),
    "kinds": (IMPORT + SUM.format("r.value"), "in.tsv", KINDS.replace(",", "\t")),
    "conflict": (IMPORT + SUM.format("r.value"), "in.csv", CONFLICT),
    "flag": (IMPORT + SUM.format("bool(r.fields['ok'])"), "in.csv", KINDS),
    "lines": (IMPORT + SUM.format("1"), "in.txt", KINDS),
    "motion": (ready_made("motion").text, "in.csv", KINDS),
}
REMARKS = (
    *("r.fields", "r.fields.get('absent')", "r.fields['ok']", "line.text", "line.number", "r.kind"),
    *("r.value", "r.device", "device", "true", "'true'", "def job(kind):"),
)


def outcome_of(name, text, path):
    try:
        outcome = job_runs.run(JobSource(name, "job.py", text), "local", [path])
    except BirdhouseError as error:
        return str(error)
    return list(outcome.result.rows()), outcome.diagnostics


def with_remarks(text, random):
    tree = ast.parse(text)
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.FunctionDef):
            for at in (0, random.randint(0, len(node.body))):
                node.body.insert(at, ast.Expr(ast.Constant(random.choice(REMARKS))))
    return "\n".join(f"{line}  # {random.choice(REMARKS)}" for line in ast.unparse(tree).splitlines())


@pytest.mark.integration
@pytest.mark.sweep(3)
@pytest.mark.parametrize("name", CASES)
def test_comments_and_docstrings_change_nothing(name, seed, tmp_path):
    text, file, content = CASES[name]
    (path := tmp_path / file).write_text(content)
    expected = outcome_of(name, text, path)
    assert isinstance(expected, str) == (name == "conflict")
    assert outcome_of(name, with_remarks(text, Random(f"{name} {seed}")), path) == expected


@pytest.mark.integration
@pytest.mark.parametrize(
    "extra",
    [
        "# record.fields",
        "NOTE = 'see record.fields'",
        "def unused(record):\n    return record.fields",
        "import dataclasses\ncolumns = dataclasses.fields",
        "class Form:\n    def size(self):\n        return len(self.fields)",
    ],
)
def test_code_that_reads_no_record_does_not_merge_series(extra, tmp_path):
    (path := tmp_path / "in.csv").write_text(PROBES)
    rows, _ = outcome_of("mean", f"{CASES['filtered'][0]}\n{extra}", path)
    assert sorted(row["mean"] for _, row in rows) == [10, 30]


@pytest.mark.integration
def test_a_job_that_declares_a_column_gets_the_same_devices_as_any_other(tmp_path):
    (path := tmp_path / "in.csv").write_text(PROBES.replace("temperature", "value"))
    helper = "def sensor(r):\n    return (r.  # the probe\n        fields['sensor'])\n"
    text = IMPORT + helper + MEAN.format(".where(bool).where(lambda r: sensor(r) == 'air')")
    assert 'columns=["sensor"]' in outcome_of("mean", text.replace("'temperature'", ""), path)
    rows, _ = outcome_of("mean", text.replace("'temperature'", "columns=['sensor']"), path)
    assert rows == [(("a/air",), {"mean": 30})]


@pytest.mark.sweep(2)
@pytest.mark.parametrize(
    ("query", "warnings"),
    [
        ("select 'é' , time_bucket( '1d' , time ) , avg( value ) from readings group by all", 2),
        ("select 1", 0),
    ],
)
def test_sql_comments_change_nothing(query, warnings, seed, tmp_path):
    (path := tmp_path / "in.csv").write_text(KINDS)
    random, remarks = Random(seed), ["kind", "avg(value)", "time_bucket(", "'Asia/Tokyo'", "it's é"]
    commented = "".join(
        word + random.choice([" /* {} */ ", " -- {}\n"]).format(" ".join(random.sample(remarks, 2)))
        for word in query.split()
    )
    plain, other = (
        job_sql.run_sql(q, [path], TableOptions(timezone="Asia/Tokyo")) for q in (query, commented)
    )
    assert (
        sum(diagnostic.code in ("utc-windows", "mixed-kinds") for diagnostic in plain.diagnostics) == warnings
    )
    assert (other.result.digest, other.diagnostics) == (plain.result.digest, plain.diagnostics)


@pytest.mark.parametrize("query", ["select 1 -- readings", "select 1 as readings", "select 'no readings'"])
def test_a_query_without_the_table_needs_no_gateway(query):
    assert job_sql.run_sql(query, [], TableOptions(), at="nowhere").result.table().rows


@pytest.mark.parametrize(
    "query",
    [
        'from "Readings"',
        "from/*'.*/readings--'",
        "describe readings",
        "summarize readings;",
        "pivot readings on kind in ('a') using avg(value)",
        "from query('from readings')",
    ],
)
def test_a_query_of_the_table_needs_a_gateway(query):
    with pytest.raises(BirdhouseError, match="not an HTTP URL"):
        job_sql.run_sql(query, [], TableOptions(), at="nowhere")


def test_a_comment_neither_hides_nor_adds_an_input_file(tmp_path):
    for name in "ab":
        (tmp_path / name).touch()
    assert job_sql.files_of_query(f"/* it's */ from '{tmp_path / 'a'}' -- '{tmp_path / 'b'}'") == [
        tmp_path / "a"
    ]
