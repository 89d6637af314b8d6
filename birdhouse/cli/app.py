"""The command line with all its commands, for programs that describe or test it."""

from birdhouse.cli.commands import build_app

app = build_app()
