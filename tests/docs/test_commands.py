"""The commands, programs and specs in the manual work as shown."""

import re
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path

import pytest
import typer

import birdhouse
from bench.__main__ import BENCHMARKS
from birdhouse.cli.app import app
from tests.docs.manual import CHAPTERS, PAGES, ROOT, Block, Command, blocks, code_spans, read
from tests.docs.terminal import Terminal

pytestmark = pytest.mark.timeout(600)

COMMAND_LINE = typer.main.get_command(app)
TUTORIAL = "docs/start/tutorial.md"
ON_MININET = [page for page in PAGES if page not in (TUTORIAL, "README.md")]
"""The pages whose live network is emulated."""
NOT_RUN = {
    "make setup": "installs packages",
    "make demo": "takes minutes; the same comparison runs here in the simulation",
    "make test": "runs this test",
    "make netem": "downloads and boots a kernel",
    "make bench": "needs an idle machine for many minutes",
    "sudo .venv/bin/python -m bench kv": "needs etcd and an idle machine",
    ".venv/bin/python -m bench.kv --only etcd birdhouse --rounds 5 --seconds 1": "as above",
    "GOMEMLIMIT=6500MiB .venv/bin/python -m bench.kv --keys 10000000 --rounds 25": "as above",
    "make parity": "needs an idle machine for many minutes",
    ". .venv/bin/activate": "the test's terminal sets PATH itself",
}
SHORTENED = re.compile(r"birdhouse question woodland\.toml")
"""The only commands that get an option which the manual does not show: they would simulate a day."""


def shown_commands(*pages):
    return [command.line for block in blocks(*pages) for command in block.commands]


def starts_network(command):
    return "birdhouse up " in command.line


def injects_faults(page):
    return any("birdhouse fault " in line for line in shown_commands(page))


def assert_shows_every_row(command, output):
    """A chapter leaves out only the comments of a replay."""
    rows = re.findall(r"^ +\d+\.\d{6}  ", output, re.MULTILINE)
    assert len(rows) == len(command.output), f"{command.line} printed:\n{output}"


def with_marks(page):
    marks = [] if str(page) in ("README.md", TUTORIAL, *CHAPTERS) else [pytest.mark.slow]
    if any(line.startswith("redis-cli") for line in shown_commands(page)):
        marks.append(pytest.mark.needs("redis-cli"))
    if any(line.startswith("birdhouse serve") for line in shown_commands(page)):
        marks += map(pytest.mark.needs, ("curl", "mosquitto", "mosquitto_pub", "coap-client-notls"))
    return pytest.param(page, marks=marks)


@pytest.mark.integration
@pytest.mark.parametrize("page", [with_marks(page) for page in PAGES])
def test_page_works_without_root(page, tmp_path):
    with Terminal(tmp_path) as terminal:
        if any(line.endswith("&") for line in shown_commands(page)):
            terminal.isolate()
        for block in blocks(page):
            assert block.language in {"python", "toml", "text"} or block.commands, block
            terminal.enter(block)
            for command in block.commands:
                if not block.needs_network and command.line not in NOT_RUN:
                    assert "sudo" not in command.line
                    if SHORTENED.match(command.line):
                        command = replace(command, line=f"{command.line} --set duration_s=4200")
                    output = terminal.run(command)
                    if page in CHAPTERS and command.line.startswith("birdhouse replay"):
                        assert_shows_every_row(command, output)


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.needs("curl")
@pytest.mark.needs("dig")
@pytest.mark.needs("redis-cli")
@pytest.mark.needs("mosquitto_sub")
@pytest.mark.needs("coap-client-notls")
@pytest.mark.slow
def test_commands_work_on_a_network_that_is_up(tmp_path):
    # Faults may stay in force.
    pages = sorted(ON_MININET, key=lambda page: (injects_faults(page), Path(page).name))
    live = [command for block in blocks(*pages) if block.needs_network for command in block.commands]
    commands = [command for command in live if not starts_network(command)]
    up = next(filter(starts_network, live))
    (tmp_path / "bird.jpg").write_bytes(min((ROOT / "edge/data/photographs").glob("*.jpg")).read_bytes())
    with Terminal(tmp_path) as terminal:
        for block in blocks(*pages):
            if block.file:
                terminal.enter(block)
        terminal.isolate()
        terminal.start(up.line)
        terminal.run(Command("curl -sf http://127.0.0.1:8080/readyz"))
        # Once a reading has arrived, the gateway has subscribed. The broker would drop earlier messages.
        terminal.run(Command("curl -sf http://127.0.0.1:8080/api/v1/devices/cam1"))
        for command in commands:
            terminal.run(command)
    assert "<svg" in (tmp_path / "hourly.svg").read_text(encoding="utf-8")


@pytest.mark.integration
@pytest.mark.needs("curl")
@pytest.mark.needs("redis-cli")
def test_the_tutorial_brings_up_a_simulation(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))  # `birdhouse fault` looks for a simulation there.
    up, *commands = (
        command for block in blocks(TUTORIAL) if block.needs_network for command in block.commands
    )
    with Terminal(tmp_path) as terminal:
        for block in blocks(TUTORIAL):
            if block.file:
                terminal.enter(block)
        terminal.isolate()
        terminal.start(up.line)
        for command in commands:
            terminal.run(command)


@pytest.mark.integration
@pytest.mark.needs("curl")
def test_the_readme_brings_up_its_greenhouse(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    (up,) = (command for block in blocks("README.md") if block.needs_network for command in block.commands)
    with Terminal(tmp_path) as terminal:
        for block in blocks("README.md"):
            if block.file:
                terminal.enter(block)
        terminal.isolate()
        terminal.start(up.line)
        assert "tomatoes" in terminal.run(Command("curl -sf http://127.0.0.1:8080/api/v1/state"))


def test_all_pages_start_the_same_network():
    """Only then can one network stand for all of them."""
    live = [command for block in blocks(*ON_MININET) if block.needs_network for command in block.commands]
    (line,) = {command.line for command in live if starts_network(command)}
    assert len({block.text for block in blocks(*PAGES) if block.file in line.split()}) == 1


@pytest.mark.parametrize("page", PAGES)
def test_specs_are_valid(page, tmp_path):
    for block in blocks(page):
        if block.file:
            block.save(tmp_path)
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
                if "--" in words:  # the rest is another program's command line
                    words = words[: words.index("--")]
                command = COMMAND_LINE
                while words and hasattr(command, "commands") and not words[0].startswith("-"):
                    command = command.commands[words.pop(0)]
                options = {name for param in command.params for name in (*param.opts, *param.secondary_opts)}
                assert {word for word in words if word.startswith("--")} <= {*options, "--help"}, line


def test_no_test_attaches_an_interface_of_this_machine():
    """The manual's `eth1` may exist here, so a block that attaches it must be `text`, which is never run."""
    executed = [block for block in blocks(*PAGES) if block.language != "text"]
    assert [block.text for block in executed if re.search(r"--attach|\battach\s*=", block.text)] == []


def test_exempt_commands_are_still_in_the_manual():
    assert set(NOT_RUN) <= set(shown_commands(*PAGES))


@pytest.mark.integration
@pytest.mark.parametrize(
    "text", ["$ false", "$ true  # fails", "$ echo hello again\nhello", "$ echo ab\na...c"]
)
def test_a_wrong_example_is_noticed(text, tmp_path):
    (command,) = Block("console", text).commands
    with Terminal(tmp_path) as terminal, pytest.raises(AssertionError, match="exited with"):
        terminal.run(command)


@pytest.mark.integration
def test_a_wrong_cell_is_noticed(tmp_path):
    with Terminal(tmp_path) as terminal, pytest.raises(AssertionError, match="ZMQInteractiveShell"):
        terminal.enter(Block("python", "raise ValueError(get_ipython())"))
