"""The submitter of a study opens the statement of its sites, and gets a model record."""

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.learning.models import check_import, record_import
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.lists import count_of, put_count
from p2p_aios.ledger.studies.records import require_study
from p2p_aios.types.model_records import PublishModel
from p2p_aios.types.studies import StudyStatus
from p2p_aios.units import Address


def check_publishing(state: State, sender: Address, action: PublishModel) -> None:
    """Raises Unavailable(`unknown_study`); Invalid: `action_too_new`, `not_submitter`,
    `publishing_not_agreed`, `already_published`, and as `check_import`."""
    if (active_version(state, "learning") or 0) < 3:
        raise Invalid("action_too_new", "the model of a study needs version 3 of learning")
    study = require_study(state, action.statement.stated.study)
    if sender != study.submitter:
        raise Invalid("not_submitter", "only its submitter can publish the model of a study")
    if study.status is not StudyStatus.DONE or study.statement != action.statement.commitment:
        raise Invalid("publishing_not_agreed", "not all sites have stated this model and scores")
    if number := count_of(state, study.id):
        raise Invalid("already_published", f"the model of this study has the number {number}")
    check_import(action.as_import)


def publish_model(env: Environment, sender: Address, action: PublishModel) -> None:
    check_publishing(env.state, sender, action)
    stated = action.statement.stated
    put_count(env.state, stated.study, record_import(env, sender, action.as_import, stated))
