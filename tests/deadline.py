"""Ends a run of `.ci/run` in time, also if its tests take longer than was recorded.

After the time in `--last-start`, tests are skipped, so their subject stays owed. A test that has
started goes on. If it still runs after a grace period, it fails as one that hangs, and
`tests.waiting` lets it clean up.
"""

import time

import pytest

from tests.ci.subjects import NO_TIME

GRACE_S = 5 * 60


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--last-start", type=float, default="inf", help="start no test later (seconds since 1970)"
    )


@pytest.hookimpl(wrapper=True, tryfirst=True)  # before pytest-timeout reads the marker
def pytest_runtest_protocol(item: pytest.Item):
    left_s = item.config.getoption("last_start") - time.time()
    if left_s <= 0:
        item.add_marker(pytest.mark.skip(NO_TIME))
    elif left_s + GRACE_S < float(item.config.getini("timeout") or 0):
        item.add_marker(pytest.mark.timeout(left_s + GRACE_S), append=False)
    return (yield)
