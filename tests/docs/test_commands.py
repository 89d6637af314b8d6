"""The commands, programs and specs in the manual work as shown."""

import json
import re
from importlib.util import find_spec

import pytest
import typer

import birdhouse
from bench.__main__ import BENCHMARKS
from birdhouse.cli.app import app
from tests.docs.manual import PAGES, ROOT, Block, Command, blocks, code_spans, prose, read
from tests.docs.terminal import Terminal
from tests.gateway.service.served import free_port
from tests.kv.command_line import free_ports
from underlay.emulation.run import control

pytestmark = pytest.mark.timeout(600)

COMMAND_LINE = typer.main.get_command(app)
NOT_RUN = {
    "make setup": "installs packages",
    "make demo": "takes minutes; the same comparison runs here in the simulation",
    "make test": "runs this test",
    "make netem": "downloads and boots a kernel",
    "make bench": "needs an idle machine for many minutes",
    "sudo .venv/bin/python -m bench kv": "needs etcd and an idle machine",
    ".venv/bin/python -m bench.kv --rounds 15 --seconds 2": "as above",
    "GOMEMLIMIT=6500MiB .venv/bin/python -m bench.kv --keys 10000000 --rounds 25": "as above",
    "sudo .venv/bin/python -m tests.parity.figures": "takes minutes; tests/parity makes the same runs",
    ". .venv/bin/activate": "the test's terminal sets PATH itself",
}
SERVICE_PORTS = (8080, 8883, 5683, 6379, 6380, 6381)
FORWARDED_PORTS = {
    "http": 8080,
    "mqtt": 1883,
    "coap-ingest": 5684,
    "dns": 5353,
    "redis-store1": 6379,
    "redis-store2": 6380,
}


def shown_commands(*pages):
    return [command.line for block in blocks(*pages) for command in block.commands]


def starts_network(command):
    return "birdhouse up " in command.line


def injects_faults(page):
    return any("birdhouse fault " in line for line in shown_commands(page))


def with_marks(page):
    marks = [] if str(page) in ("README.md", "docs/tutorial.md") else [pytest.mark.slow]
    if any(line.startswith("redis-cli") for line in shown_commands(page)):
        marks.append(pytest.mark.needs("redis-cli"))
    if any(line.startswith("birdhouse serve") for line in shown_commands(page)):
        marks += map(pytest.mark.needs, ("curl", "mosquitto", "mosquitto_pub", "coap-client-notls"))
    return pytest.param(page, marks=marks)


@pytest.mark.parametrize("page", [with_marks(page) for page in PAGES])
def test_page_works_without_root(page, tmp_path):
    with Terminal(tmp_path) as terminal:
        port = free_ports(3)
        terminal.ports = {7001 + offset: port + offset for offset in range(3)}
        terminal.options = {"birdhouse kv serve": f"--port {port}", "pytest": "-p no:cacheprovider"}
        terminal.options[r"birdhouse \w+ woodland\.toml"] = "--set duration_s=4200"  # instead of a week
        if page == "README.md":  # to save time; the tutorial writes a report
            terminal.options["birdhouse (run|compare)"] = "--no-report"
        first = free_port()
        terminal.ports |= {shown: first + offset for offset, shown in enumerate(SERVICE_PORTS)}
        terminal.options["birdhouse serve(?!.* --host)"] = f"--port {first}"
        for block in blocks(page):
            assert block.language in {"python", "toml", "text"} or block.commands, block
            terminal.enter(block)
            for command in block.commands:
                if not block.needs_network and command.line not in NOT_RUN:
                    assert "sudo" not in command.line
                    terminal.run(command)


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.needs("curl")
@pytest.mark.needs("dig")
@pytest.mark.needs("redis-cli")
@pytest.mark.needs("mosquitto_sub")
@pytest.mark.needs("coap-client-notls")
@pytest.mark.slow
def test_commands_work_on_a_network_that_is_up(tmp_path):
    # The tutorial repairs what it breaks. The faults of other pages may stay in force.
    pages = sorted(PAGES, key=lambda page: (injects_faults(page), page != "docs/tutorial.md"))
    live = [command for block in blocks(*pages) if block.needs_network for command in block.commands]
    commands = [command for command in live if not starts_network(command)]
    up = next(filter(starts_network, live))
    (tmp_path / "bird.jpg").write_bytes(min((ROOT / "edge/data/photographs").glob("*.jpg")).read_bytes())
    with Terminal(tmp_path) as terminal:
        for block in blocks(*pages):
            if block.file:
                terminal.enter(block)
        server = terminal.start(f"{up.line} --json > ports.json")
        forwarded = json.loads(terminal.run(Command("python -m json.tool ports.json")))
        ports = {each["name"]: each["local_port"] for each in forwarded}
        (run,) = (run for run in control.runs() if run.startswith(f"{server.pid}-"))
        terminal.ports = {shown: ports[name] for name, shown in FORWARDED_PORTS.items()}
        terminal.options = {
            "birdhouse (exec|logs|fault)": f"--run {run}",
            r"birdhouse job \w+": f"--at http://127.0.0.1:{ports['http']}",
        }
        terminal.run(Command("curl -sf http://127.0.0.1:8080/readyz"))
        # Once a reading has arrived, the gateway has subscribed. The broker would drop earlier messages.
        terminal.run(Command("curl -sf http://127.0.0.1:8080/api/v1/devices/cam1"))
        for command in commands:
            terminal.run(command)
    assert "<svg" in (tmp_path / "hourly.svg").read_text(encoding="utf-8")


def test_all_pages_start_the_same_network():
    """Only then can one network stand for all of them."""
    live = [command for block in blocks(*PAGES) if block.needs_network for command in block.commands]
    (line,) = {command.line for command in live if starts_network(command)}
    assert len({block.text for block in blocks(*PAGES) if block.file in line.split()}) == 1


@pytest.mark.parametrize("page", PAGES)
def test_specs_are_valid(page, tmp_path):
    for block in blocks(page):
        if block.file:
            (tmp_path / block.file).write_text(block.text, encoding="utf-8")
        if block.language == "toml":
            (tmp_path / "spec.toml").write_text(block.text, encoding="utf-8")
            birdhouse.check(tmp_path / "spec.toml")


@pytest.mark.parametrize("page", PAGES)
def test_mentioned_commands_exist(page):
    """Covers the commands in running text, and those that are not run."""
    for line in [*code_spans(page), *shown_commands(page)]:
        match line.removeprefix("sudo .venv/bin/").split():
            case ["make", target, *_]:
                assert f"\n{target}:" in read("Makefile"), line
            case ["python", "-m", "bench", *names]:
                assert set(names) <= set(BENCHMARKS), line
            case ["python", "-m", module, *_]:
                assert find_spec(module), line
            case ["birdhouse", *words] if "exec" not in words:
                command = COMMAND_LINE
                while words and hasattr(command, "commands") and not words[0].startswith("-"):
                    command = command.commands[words.pop(0)]
                options = {name for each in command.params for name in (*each.opts, *each.secondary_opts)}
                assert {word for word in words if word.startswith("--")} <= {*options, "--help"}, line


def test_exempt_commands_are_still_in_the_manual():
    assert set(NOT_RUN) <= set(shown_commands(*PAGES))


def test_names_listed_as_public_are_exported():
    (table,) = (text for page in PAGES if (text := prose(page).partition("| For | Main names")[2]))
    names = set(re.findall(r"`(\w+)`", table))
    assert {"compare"} <= names <= set(birdhouse.__all__)


@pytest.mark.parametrize(
    "text", ["$ false", "$ true  # fails", "$ echo hello again\nhello", "$ echo ab\na...c"]
)
def test_a_wrong_example_is_noticed(text, tmp_path):
    (command,) = Block("console", text).commands
    with Terminal(tmp_path) as terminal, pytest.raises(AssertionError, match="exited with"):
        terminal.run(command)
