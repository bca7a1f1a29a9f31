"""The reference says what the code does. Its page on configuration: `test_documented_commands`."""

import re

import pytest

from p2p_aios.rpc import topics, websocket
from p2p_aios.rpc.jsonrpc import dispatch, faults
from tests.docs.markup import inline, table
from tests.docs.reference import COMMAND, REFERENCE, make_pages, marked_pages
from tests.docs.routes import HUB, NODE, list_routes
from tests.sources import shown

pytestmark = pytest.mark.xdist_group("sources")


def test_no_page_is_stale() -> None:
    wanted, committed = make_pages(), marked_pages()
    stale = [shown(page) for page in wanted | committed if wanted.get(page) != committed.get(page)]
    assert stale == [], f"rewrite them with: {COMMAND}"


def first_cells(heading: str, page: str = "rpc.md") -> str:
    """The first column of the table under a heading of a page."""
    section = (REFERENCE / page).read_text().partition(f"## {heading}\n")[2].partition("\n#")[0]
    return " ".join(re.findall(r"^\| (.*?) \|", section, re.M)[1:])


@pytest.mark.parametrize(
    ("server", "heading", "page"), [(NODE, "HTTP routes", "rpc.md"), (HUB, "Routes", "hub.md")]
)
def test_the_routes_are_those_of_a_node_and_a_hub(
    server: tuple[str, ...], heading: str, page: str
) -> None:
    told = re.findall(r"`(.*?)`", re.sub("{.*?}", "{}", first_cells(heading, page)))
    assert set(told) == set(list_routes(server))


def test_topics_error_numbers_and_limits_are_those_of_a_node() -> None:
    assert first_cells("Subscriptions").split() == [f"`{topic}`" for topic in topics.TOPICS]
    numbers = {value for value in vars(faults).values() if isinstance(value, int)}
    assert set(map(int, first_cells("Errors").split())) == numbers
    text = " ".join((REFERENCE / "rpc.md").read_text().split())
    assert f"has {dispatch.MESSAGE_S_MAX} seconds" in text
    assert f"at most {dispatch.ANSWER_BYTES_MAX >> 20} MiB" in text
    assert f"have {websocket.SUBSCRIPTIONS_MAX} subscriptions" in text
    assert f"the code {websocket.CLOSE_SLOW}" in text


def test_help_texts_become_no_markup() -> None:
    text = inline("With --key, *.csv in\n  $AIOS_HOME/keys: `a --b` <c>")
    assert text == "With `--key`, \\*.csv in `$AIOS_HOME/keys`: `a --b` &lt;c>"
    assert table(("a", "b"), [("x|y", "")]) == "| a |\n|---|\n| x\\|y |"
