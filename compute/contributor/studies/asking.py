"""A study as a request to the owner of a site."""

from typing import Final

from compute.contributor.approval.parties import RequestCircle
from compute.contributor.approval.request import STUDY_TRAIN, SiteRequest, UsedData
from compute.contributor.studies.holdings import SiteHoldings
from compute.studies.protocol import privacy_of
from compute.studies.wording import describe_request, describe_training
from p2p_aios.types.studies import StudyId, SubmitStudy

QUESTIONS: Final = {
    "describe": "descriptive statistics",
    "regress": "a regression",
    "survival": "a survival analysis",
    "score": "how well the submitter's model predicts",
    "train": "a model, trained from exact sums",
    "train-private": "a linear model, trained from noisy sums",
    "train-head": "a linear head on a pretrained encoder, trained from exact sums",
    "fedavg": "a neural network, trained by federated averaging",
    "flower": "a Flower app that you have installed, with federated averaging",
}
_EXACT: Final = (
    "Exact counts and sums over your rows, masked so that only the total of all sites can be read, "
    "and the names, types and categories of the columns. After exact sums, this table can never "
    "get a privacy budget."
)
_NOISY: Final = (
    "Only masked sums with noise, and whether you have the columns. Your privacy account pays the "
    "ε once. It takes the place of the disclosure limits, and protects a person with several rows "
    "less, also with --person."
)


def word_study(
    site: SiteHoldings,
    id: StudyId,
    spec: SubmitStudy,
    circle: RequestCircle,
    data: UsedData,
    concerns: str,
) -> SiteRequest:
    words, rules = describe_request(spec), site.studies.rules
    cohort, _ = words.pop("cohort"), words.pop("columns_read")
    settings = (f"{name.replace('_', ' ')}: {text}" for name, text in words.items())
    totals = "The sites see all totals, where a small group can show a person"
    if len(spec.sites) == 2:
        totals = "The other site sees your own sums, where a small group can show a person"
    alone = ", and perhaps with figures of your site alone" * rules.allows_site_figures
    seen = (
        f"{totals}. {circle.submitter} sees the result, with a least cell size of "
        f"{rules.cell_min}{alone}. It can name your site where a column is missing or unlike the "
        "others'. A question that separates the sites, as with an intercept for each, shows the "
        "other sites some of your own sums."
    )
    if privacy := privacy_of(spec):
        seen = f"The sites see the noisy totals. {circle.submitter} sees the result."
    training = describe_training(spec, rules)
    leaves = f"{training or 'No rows.'} {_NOISY if privacy else _EXACT}"
    if spec.kind.name == "flower":  # The app reads the data, so no rule for tables holds.
        leaves, seen = training, f"{totals}. {circle.submitter} sees the result."
    return SiteRequest(
        chain_id=site.chain_id,
        site=site.key.address,
        work=id,
        kind=STUDY_TRAIN if spec.kind.name == "train" else spec.kind.name,
        submitter=circle.submitter,
        purpose=spec.purpose,
        sites=circle.sites,
        data=data,
        question="; ".join([QUESTIONS.get(spec.kind.name, spec.kind.name), *settings]),
        leaves=leaves,
        readers=f"{seen} {circle.standing} Question, purpose, cohort and who takes part "
        f"are open to {circle.audience}.",
        is_masked=len(spec.sites) > 2,
        guarantee=privacy.guarantee if privacy else None,
        concerns=concerns,
        cohort=cohort,
    )
