"""Lists the user's Python that a spec names. Nothing here reads or executes it."""

from __future__ import annotations

from topologies.spec.model import Spec
from topologies.user_code import Code


def code_of(spec: Spec) -> tuple[Code, ...]:
    """The code that the spec's architectures need. Ready-made jobs are part of Birdhouse, and not listed."""
    code = []
    if spec.network_file:
        from topologies.spec.files.formats import split_script

        if split_script(spec.network_file):
            code.append(Code("mininet-script", "network.file", "file", spec.network_file))
    for name in used_protocols(spec):
        settings = spec.protocol[name]
        key = f"protocol.{name}"
        if settings.module:
            code.append(Code("protocol", f"{key}.module", "module", settings.module))
        elif settings.file:
            code.append(Code("protocol", f"{key}.file", "file", settings.file))
        else:
            code.append(Code("protocol", f"{key}.source", "inline", name))
    for n, job in enumerate(spec.job):
        if job.job.endswith(".py"):
            code.append(Code("job", f"job[{n}].job", "file", job.job))
    return tuple(code)


def used_protocols(spec: Spec) -> list[str]:
    """The names of the user's protocols behind the spec's architectures."""
    names: list[str] = []
    for architecture in spec.architectures:
        name = protocol_of(spec, architecture)
        if name and name not in names:
            names.append(name)
    return names


def protocol_of(spec: Spec, architecture: str) -> str | None:
    """The name of the user's protocol behind an architecture or variant, if there is one."""
    name = spec.variant[architecture].of if architecture in spec.variant else architecture
    return name if name in spec.protocol else None
