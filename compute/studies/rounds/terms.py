"""What a study with rounds must state in its request, and whether it goes on without a site."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from compute.studies.rules import DisclosureRules, strictest
from p2p_aios.tables.names import listed
from p2p_aios.types.rounds import ITEM_BYTES_MAX
from p2p_aios.types.studies import RoundTerms, SubmitStudy

if TYPE_CHECKING:
    from compute.studies.rounds.training import RoundPlan

ROUND_STEPS: Final = 2
"""The survey and the upload."""
QUORUM_ROUND_STEPS: Final = 8
"""With the roll call and the seeds, and room for a site to drop out in every round."""
_STATE_FILES: Final = 4
"""A returning site may need the weights, the best ones and two moments."""


def count_steps(plan: "RoundPlan", quorum: int) -> int:
    """The most steps that the rounds may take, with the turn that only evaluates."""
    return (plan.rounds + 1) * (QUORUM_ROUND_STEPS if quorum else ROUND_STEPS)


def make_terms(plan: "RoundPlan", quorum: int, patience: int) -> RoundTerms:
    """A value may come to need eight bytes, and a step has a message beside its chunks."""
    array_bytes = 8 * plan.values * (_STATE_FILES if quorum else 1)
    size = array_bytes + array_bytes // 100 + 2 * ITEM_BYTES_MAX
    return RoundTerms(size, quorum, patience if quorum else 0)


def count_node_bytes(model_bytes: int, sites: int, quorum: int) -> int:
    """A node holds each site's upload of one round, their sum, and the last weights.

    With a quorum, an upload may be repeated, and a returning site gets the state.
    """
    return (sites + 2 + (sites + _STATE_FILES if quorum else 0)) * model_bytes


def allows_quorum(spec: SubmitStudy, rules: DisclosureRules) -> bool:
    """Whether the study asks to go on without sites, and these rules allow as many absences."""
    quorum = spec.rounds.quorum if spec.rounds else 0
    least = 2 if rules.allows_two_sites else 3
    return quorum >= least and 0 < len(spec.sites) - quorum <= rules.absences_max


def agreed_quorum(spec: SubmitStudy, rules: Sequence[DisclosureRules]) -> int:
    """rules: of all sites. 0: the study waits for every site."""
    return spec.rounds.quorum if spec.rounds and allows_quorum(spec, strictest(rules)) else 0


def explain_waiting(spec: SubmitStudy, rules: Sequence[DisclosureRules]) -> str:
    """Warn of a quorum that has no effect."""
    if spec.rounds is None or not spec.rounds.quorum or agreed_quorum(spec, rules):
        return ""
    needed = f"--allow-absences {len(spec.sites) - spec.rounds.quorum}"
    if spec.rounds.quorum == 2:
        needed += " and --allow-two-sites"
    return f"Every round waits for all sites, because not all owners have given {needed}."


def explain_missed(names: Sequence[str]) -> str:
    """Say why a round begins again after the absence of these sites."""
    return (
        f"without {listed(names)}, it has too few rows or sites for the disclosure rules, so it "
        "needs all sites"
    )


def disclose_rounds(spec: SubmitStudy, rules: DisclosureRules) -> str:
    """For the owner of a site with these rules, beside what the kind discloses."""
    said = (
        "The submitter sees the metrics while the study runs. If it ends by a fault, its deadline "
        "or the submitter's cancel, each site gives the submitter the last round that it has "
        "finished, so the submitter may get two successive ones. Your withdrawal prevents that if "
        "your site is running, and brings it to the chain before that end."
    )
    if spec.rounds is None or not spec.rounds.quorum:
        return said
    if not allows_quorum(spec, rules):
        return f"{said} It asks for a quorum, but your rules make it wait for all sites."
    quorum = spec.rounds.quorum
    return (
        f"{said} If all owners allow it, rounds go on with {quorum} of {len(spec.sites)} sites. "
        f"Then {quorum - 1} of your partners suffice to work out your update exactly. Any partner "
        "can also compare a round with you and one without you. That gives your count of examples "
        "and can give your metrics exactly, and it estimates your update, almost exactly if the "
        "submitter chooses a tiny rate. The validators can cause such an absence, and so can the "
        f"submitter by a short wait for slow sites, here {spec.rounds.patience:,} blocks. Who was "
        "in each round is on the chain. The submitter can estimate your metrics. If the study ends "
        "early, it may get two rounds, and so estimate your update, too. While your site is "
        "absent, the others can finish and release the model, even if you have withdrawn. If your "
        "site is off at the end, you get the model only from them."
    )
