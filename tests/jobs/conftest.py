"""Each file here shares a network in one process (`network`), in a folder with all `inputs`."""

from pathlib import Path

import pytest

from tests.compute.export.training import export
from tests.jobs.inputs import write_inputs
from tests.jobs.json_caller import JsonCaller
from tests.jobs.network import job_network


@pytest.fixture(scope="module")
def net(tmp_path_factory):
    """The network. It has only the workers that tests ask for."""
    root = tmp_path_factory.mktemp("jobs")
    with job_network(root, write_inputs(root)) as network:
        yield network


@pytest.fixture(scope="module")
def worker(net):
    """An honest worker, from its first use to the end of the file."""
    with net.working() as started:
        yield started


@pytest.fixture(scope="module")
def table_model(net):
    """The folder `model`, with which `inputs.PREDICT` predicts. Its pictures take a second."""
    export(net.layout.root.parent / "model")


@pytest.fixture
def aios(net, monkeypatch):
    """Alice's command line. Her variables also hold for programs and child processes."""
    monkeypatch.chdir(net.layout.root.parent)
    here = net.aios(Path("home").absolute())
    for name, value in here.variables.items():
        monkeypatch.setenv(name, value)
    return here


@pytest.fixture
def node(net):
    """A caller of the JSON jobs, with the operator's token."""
    caller = JsonCaller(net)
    with caller.http:
        yield caller
