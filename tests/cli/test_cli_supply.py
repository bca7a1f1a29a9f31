"""`aios supply` shows what was, what is, and what is expected."""

from pathlib import Path

from tests.cli.conftest import Node, Run


def test_the_curve_goes_from_the_past_into_the_future(run: Run, node: Node, tmp_path: Path) -> None:
    plot = tmp_path / "supply.svg"
    with node.paused():
        for _ in range(3):
            node.call(node.backend.finalize)
        curve = run("supply", "--years=5", "--plot", str(plot), "--json").json
        lines = run("supply").out.splitlines()
    assert [each["event"] for each in curve] == ["started", "now", *["expected"] * 5]
    heights = [each["height"] for each in curve]
    assert heights == sorted(set(heights))
    assert len({each["circulating"] + each["reserve"] for each in curve}) == 1
    assert "Token supply" in plot.read_text()
    assert [line.split()[1] for line in lines[3:]] == ["expected"] * 20


def test_a_chain_without_an_oracle_says_so(run: Run, node: Node) -> None:
    assert node.url
    for command in (("oracle",), ("height", "--blocks", "nowhere")):
        assert "[oracle_absent]" in run("btc", *command).err
