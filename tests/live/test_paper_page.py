"""A researcher follows the guide from the sites' files to the tables and figures of a paper."""

from xml.etree import ElementTree

import pandas as pd
import pytest

from p2p_aios import study
from p2p_aios.errors import Invalid
from tests.live.manual import follow, steps_of

pytestmark = pytest.mark.large


def test_every_analysis_finds_the_effect_and_its_figures_are_checked(tmp_path):
    *with_files, _on_a_network = steps_of("researchers/studies.md")
    follow(tmp_path, *with_files)
    for name in ("odds", "risks", "survival", "forest", "effect"):
        terms = pd.read_csv(tmp_path / name / "coefficients.csv")
        assert terms[terms.term.str.endswith("[T.drug]")].estimate.item() < 0
    for page in tmp_path.glob("*/report.html"):
        pictures = [*map(ElementTree.parse, page.parent.glob("*.svg"))]
        assert len(pictures) == page.read_text().count("<svg") > 0
        study.verify(page.parent)
    assert "old is 1 if age is at least 65" in (tmp_path / "odds/report.html").read_text()
    picture = tmp_path / "odds/forest-plot.svg"
    picture.write_text(picture.read_text().replace("drug", "control"))
    with pytest.raises(Invalid, match=r"forest-plot\.svg"):
        study.verify(picture.parent)
