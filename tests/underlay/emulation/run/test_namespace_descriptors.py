"""The descriptors with which a command enters a device."""

import pytest

from underlay.emulation.run import control

pytestmark = pytest.mark.linux


def test_a_second_request_opens_no_new_descriptors():
    first, second = control.namespaces_of(7), control.namespaces_of(7)
    control._own_namespace.cache_clear()  # a supervisor that a later test forks has other namespaces
    assert first == second
