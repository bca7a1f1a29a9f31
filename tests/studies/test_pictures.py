"""Each plot is also an SVG file that stands alone."""

from xml.etree import ElementTree

from compute.studies.reports.blocks import BarPlot, LinePlot, PlotLine, TextTable
from compute.studies.reports.pictures import write_pictures

ODD = '</svg><script>&"'


def test_the_legend_is_text_inside_the_picture():
    lines = [PlotLine(name, [(0, 1), (1, 2)]) for name in (ODD, "other\x01")]
    bars = [(ODD, [1]), ("other", [2])]
    files = write_pictures([LinePlot("Loss", "x", "y", lines), BarPlot(ODD, "%", ["a"], bars)])
    assert len(files) == 2
    for text in files.values():
        root = ElementTree.fromstring(text)
        assert ODD in root.itertext()
        assert float(root[-1].get("y")) < float(root.get("viewBox").split()[-1])


def test_any_titles_give_distinct_and_harmless_names():
    titles = ["../Age", "age", "age 2", "年齢", "NUL", "x" * 300]
    plots = [BarPlot(title, "%", ["a"], [("", [1])]) for title in titles]
    names = ["age", "age-2", "age-2-2", "plot", "nul-plot", "x" * 60]
    assert [*write_pictures([TextTable("Rows", [], []), *plots])] == [f"{n}.svg" for n in names]
