"""Each plot is also an SVG file that stands alone."""

from xml.etree import ElementTree

from compute.studies.reports.blocks import (
    BarPlot,
    ForestPlot,
    LinePlot,
    PlotLine,
    StepPlot,
    TextTable,
)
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


def test_the_area_of_a_site_is_its_weight_and_the_pooled_estimate_is_a_diamond():
    rows = [(name, 0.5, 0.0, 1.0) for name in ("north", "south", "pooled")]
    (text,) = write_pictures([ForestPlot("Sites", "x", rows, True, [0.64, 0.36])]).values()
    root = ElementTree.fromstring(text)
    assert [square.get("width") for square in root.findall("{*}rect")] == ["16", "12"]
    assert root[-1].get("d").count("L") == 3


def test_a_shortened_axis_of_survival_says_so():
    for low, axis in ((0.85, "Survival (axis from 0.8)"), (0.6, "Survival")):
        line = PlotLine("all", [(0, 1), (5, 0.9)], [(1, 1), (low, 0.95)])
        plot = StepPlot("Curve", "days", "Survival", [line], [0, 5], [["20", "18"]])
        assert axis in ElementTree.fromstring(write_pictures([plot])["curve.svg"]).itertext()
