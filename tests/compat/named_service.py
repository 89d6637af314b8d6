"""Records a service with long kinds, a job that selects them, and devices that are named after folders."""

import json

from tests.compat.credentials import remove_secrets
from tests.compat.service import API, Owner

LIVE_KIND = "data.tags.c4-11-22-33-44-55.temperature"
IMPORTED_KIND = "northern_roof_beam_above_the_hatch_temperature"
HIVES = ("north", "south")
IMPORT = "birdhouse import hives --schema schema.toml --json"
JOB = "birdhouse job run hourly --set 'kind=*temperature' --format csv"
_MESSAGE = {"data": {"timestamp": 1747216800, "tags": {"C4:11:22:33:44:55": {"temperature": 41.5}}}}


def answers(owner):
    """The full name of a latest value, the imports, and the result of the job that the release ran."""
    (latest,) = json.loads(owner.output(f"curl -sf {API}/devices/loft"))["latest"]
    (job,) = json.loads(owner.output(f"curl -sf {API}/jobs"))["jobs"]
    return {
        "full_kind": latest["full_kind"],
        "imports": json.loads(owner.output("birdhouse imports list --json")),
        "result": owner.output(f"birdhouse job result {job['id']} --format csv"),
    }


def record_named_service(folder):
    """Fill a new folder with the service's folder, its inputs and `answers.json`."""
    for number, hive in enumerate(HIVES):
        (folder / "hives" / hive).mkdir(parents=True)
        (folder / "hives" / hive / "may.csv").write_text(
            f"time,{IMPORTED_KIND}\n2025-05-14T10:00Z,3{number}\n"
        )
    with Owner(folder) as owner:
        owner.serve()
    with (folder / "birdhouse-data/cluster.toml").open("a") as settings:
        settings.write('\n[[gateway.source]]\ntopic = "tags/+"\n')
    with Owner(folder) as owner:
        owner.serve()
        owner.output(f"curl -sf {API}/topics/tags/loft -d '{json.dumps(_MESSAGE)}'")
        owner.output("birdhouse data look hives --device '{folder}' --save-schema schema.toml")
        owner.output(IMPORT)
        owner.output(JOB)
        (folder / "answers.json").write_text(json.dumps(answers(owner)))
    (folder / "output").unlink()
    remove_secrets(folder)
