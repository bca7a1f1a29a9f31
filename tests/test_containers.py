"""The files for containers keep up with the commands and the packages. No engine is needed."""

import re
import tomllib

from tests.docs.typed_commands import commands_in, fault_in
from tests.sources import ROOT


def test_the_services_run_commands_that_exist():
    lines = re.findall(r"\baios [^)&\n]+", (ROOT / "compose.yaml").read_text())
    faults = [fault_in(words) for line in lines for words in commands_in(line)]
    assert faults == [None] * 6


def test_only_what_the_wheel_needs_enters_the_image():
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    project, wheel = settings["project"], settings["tool"]["hatch"]["build"]["targets"]["wheel"]
    needed = {"pyproject.toml", project["readme"], *project["license-files"], *wheel["packages"]}
    needed |= {source["path"] for source in settings["tool"]["uv"]["sources"].values()}
    rules = (ROOT / ".dockerignore").read_text().splitlines()
    assert "*" in rules
    assert {rule[1:] for rule in rules if rule.startswith("!")} == needed
