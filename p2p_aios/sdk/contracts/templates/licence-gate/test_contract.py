"""Run these with `aios contract test`. Each test gets a new `chain`, and the built `code`."""

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.types.datasets import Use


def test_a_task_needs_data_with_accepted_terms(chain, code):
    gate = chain.deploy(code, [Use.NO_RESTRICTION])
    free, bound = chain.register_dataset(Use.NO_RESTRICTION), chain.register_dataset(Use.RESEARCH)
    with pytest.raises(Invalid, match="names no datasets"):
        chain.submit_task(policies=[gate])
    with pytest.raises(Invalid, match="not accepted"):
        chain.submit_task(datasets=[free, bound], policies=[gate])
    model = chain.finish_task(chain.submit_task(datasets=[free], policies=[gate]))
    assert gate.view("allow_model", model) is None


def test_the_data_of_earlier_models_counts(chain, code):
    gate = chain.deploy(code, [Use.NO_RESTRICTION])
    free, bound = chain.register_dataset(Use.NO_RESTRICTION), chain.register_dataset(Use.RESEARCH)
    parent = chain.finish_task(chain.submit_task(datasets=[bound]))
    with pytest.raises(Invalid, match="not accepted"):
        chain.submit_task(datasets=[free], parent=parent, policies=[gate])
