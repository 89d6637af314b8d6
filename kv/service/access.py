"""Who may use a store of `birdhouse kv serve`: its owner, and the holders of the tokens in its folder.

`underlay.security` has the rule. This module keeps the files.
"""

from __future__ import annotations

import os
from pathlib import Path

from underlay.errors import InputError
from underlay.security.credentials import Credentials, Role, token_file
from underlay.security.node_access import NodeAccess
from underlay.support.files import make_private

_TOKENS = "tokens"
_ROLES = (Role.READ, Role.ADMIN)
"""There is no gateway, so there is no ingest token."""


def protect(folder: Path) -> None:
    """Make a store's folder private, and create the tokens that it lacks. Hold `change_lock` meanwhile.

    Raises InputError if the folder cannot be made private, or a token is invalid. A token that cannot be
    written is left out, so that the owner can still delete data on a full disk.
    """
    try:
        make_private(folder)
    except OSError as error:
        hint = "it must belong to the user who serves it"
        raise InputError(f"cannot be made private: {error.strerror}", file=folder, hint=hint) from error
    try:
        Credentials.create(folder / _TOKENS, _ROLES)
    except InputError:
        _, errors = read_tokens(folder)
        for role, problem in errors.items():
            if os.path.exists(token_file(folder / _TOKENS, role)):
                raise problem from None


def read_tokens(folder: Path) -> tuple[Credentials, dict[Role, InputError]]:
    """Return a store's usable tokens, and why the other roles have none."""
    return Credentials.load_usable(folder / _TOKENS, _ROLES)


def node_access(folder: Path, credentials: Credentials) -> NodeAccess:
    """The rule for the nodes' ports. They take any command, so only the admin token opens them."""
    return NodeAccess(folder, credentials.tokens.get(Role.ADMIN, ""))
