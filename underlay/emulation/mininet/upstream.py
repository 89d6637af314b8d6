"""Imports Mininet's classes without warnings. All other modules import them from here.

Mininet 2.3 has invalid escape sequences and needs `distutils`, which Python 3.12 removed. Importing
setuptools first provides a replacement.
"""

from __future__ import annotations

import importlib.util
import logging
import warnings
from unittest.mock import patch

from underlay.kernel.system import POSIX, require_linux

if not POSIX:
    require_linux("a Mininet script")

with warnings.catch_warnings():
    warnings.simplefilter("ignore")
    if importlib.util.find_spec("distutils") is None:
        importlib.import_module("setuptools")
    # Mininet binds the deprecated `Logger.warn` at import time.
    with patch.object(logging.Logger, "warn", logging.Logger.warning):
        from mininet.log import error, lg, output, setLogLevel
    from mininet.cli import CLI
    from mininet.link import Intf, Link, TCIntf, TCLink
    from mininet.net import Mininet
    from mininet.node import Host, Node, Switch
    from mininet.topo import LinearTopo, SingleSwitchTopo, Topo
    from mininet.topolib import TreeTopo

__all__ = [
    "CLI",
    "Host",
    "Intf",
    "LinearTopo",
    "Link",
    "Mininet",
    "Node",
    "SingleSwitchTopo",
    "Switch",
    "TCIntf",
    "TCLink",
    "Topo",
    "TreeTopo",
    "error",
    "lg",
    "output",
    "setLogLevel",
]
