"""Hints for unknown commands, flags and choices, and for extra arguments. They replace Typer's own."""

from __future__ import annotations

import re
from typing import Any

from typer.main import get_command

from underlay.errors import did_you_mean
from underlay.similar_names import MATCHES_MAX, equivalent_names, similar_names

_EXAMPLES_MAX = 2


def for_command(word: str, ctx: Any) -> str:
    """For a command that the group of `ctx` lacks. It may be one level down, as `sql` is."""
    commands = _subcommands(ctx.command)
    nested = [f"{name} {inner}" for name, command in commands.items() for inner in _subcommands(command)]
    matches = (
        equivalent_names(word, [*commands, *nested, *_flags(ctx)])
        or [path for path in nested if path.endswith(f" {word}")]
        or similar_names(word, commands)
    )
    if matches:
        return did_you_mean(matches)
    return f"choose one of {', '.join(commands)}"


def for_flag(flag: str, ctx: Any) -> str:
    """For a flag that the command lacks. It may be a key for `--set`, or a flag of a related command."""
    hint = _within_command(flag, ctx)
    related = _related_commands_with(flag, ctx)
    if 0 < len(related) <= MATCHES_MAX:
        return f"{flag} is an option of {' and '.join(related)}; here, {hint}"
    return hint


def for_choice(message: str) -> str | None:
    """For Typer's message about an invalid choice, which is all that it keeps of the value."""
    match = re.search(r"'(.*)' is not one of (.*)", message)
    if not match:
        return None
    matches = similar_names(match[1], re.findall(r"'(.*?)'", match[2]))
    return did_you_mean(matches) if matches else None


def for_number(option: Any, ctx: Any) -> str:
    """For other text in place of a number: what the number means, and the spec's table for the same thing."""
    flag = _long_flag(option)
    meaning = re.split(r"(?<!\.)\.(?: |$)", option.help or "")[0]
    if not meaning:
        return f"see {ctx.command_path} --help"
    hint = f"{flag} {option.metavar or 'N'}: {meaning}"
    if any(parameter.name == "spec" for parameter in ctx.command.params):
        from topologies.spec.validation import hints, keys

        matches = equivalent_names(flag, keys.spec_keys())
        if matches and hints.is_table(matches[0]):
            hint += f"; otherwise, {hints.for_table(matches[0])}"
    return hint


def for_extra_arguments(ctx: Any) -> str:
    """The arguments that the command takes, and its first options that take any number of values."""
    hint = f"usage: {_usage(ctx)}"
    repeatable = [option for option in _options(ctx) if option.multiple and "--ignore" not in option.opts]
    examples = [f"{_long_flag(option)} {option.metavar or 'VALUE'}" for option in repeatable[:_EXAMPLES_MAX]]
    if examples:
        hint += f"; other values need an option, such as {' or '.join(examples)}"
    return hint


def _within_command(flag: str, ctx: Any) -> str:
    flags = _flags(ctx)
    if "--set" in flags and not equivalent_names(flag, flags):
        hint = _as_setting(flag, ctx)
        if hint:
            return hint
    matches = similar_names(flag, flags)
    if matches:
        return did_you_mean(matches)
    return f"the options of `{_usage(ctx)}` are {', '.join(flags)}"


def _as_setting(flag: str, ctx: Any) -> str | None:
    """The hint for a flag that names something which this command's `--set` changes."""
    if ctx.parent.command.name == "job":
        from gateway.mapreduce import jobs

        parameters = {parameter for job in jobs.names() for parameter in jobs.parameters_of(job)}
        matches = equivalent_names(flag, sorted(parameters))
    elif ctx.command.name == "fault":
        from underlay.links.spec import LINK_KEYS

        matches = equivalent_names(flag, LINK_KEYS)
    else:
        from topologies.spec.validation import hints, keys

        matches = equivalent_names(flag, keys.spec_keys())
        if matches and hints.is_table(matches[0]):
            return hints.for_table(matches[0])
    if not matches:
        return None
    # A shell may take brackets for a pattern.
    return did_you_mean([f"--set {key.replace('[0]', '.0')}=VALUE" for key in matches])


def _related_commands_with(flag: str, ctx: Any) -> list[str]:
    """The commands that have this flag, among those under the same heading of the help."""
    if ctx.parent is None:
        return []
    group = ctx.parent.command
    if ctx.parent.parent is None and ctx.obj is not None:
        group = get_command(ctx.obj())  # `main` has built only the command that runs, and passes `build_app`
    related = []
    for name, command in _subcommands(group).items():
        has_flag = any(flag in parameter.opts for parameter in command.params)
        if has_flag and command.rich_help_panel == ctx.command.rich_help_panel:
            related.append(f"`{name}`")
    return related


def _subcommands(group: Any) -> dict[str, Any]:
    return {name: command for name, command in getattr(group, "commands", {}).items() if not command.hidden}


def _usage(ctx: Any) -> str:
    arguments = [
        re.sub("[{}]", "", piece) for piece in ctx.command.collect_usage_pieces(ctx) if piece != "[OPTIONS]"
    ]
    return " ".join([ctx.command_path, *arguments])


def _options(ctx: Any) -> list[Any]:
    parameters = ctx.command.get_params(ctx)
    return [option for option in parameters if option.param_type_name == "option" and not option.hidden]


def _flags(ctx: Any) -> list[str]:
    return [flag for option in _options(ctx) for flag in (_long_flag(option), *option.secondary_opts)]


def _long_flag(option: Any) -> str:
    flags: list[str] = option.opts
    return next((flag for flag in flags if flag.startswith("--")), flags[0])
