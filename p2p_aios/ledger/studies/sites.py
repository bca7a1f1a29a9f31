"""Sites describe their tables, and give signs of life."""

from p2p_aios.codec import schema
from p2p_aios.errors import Invalid
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.ledger.studies.records import (
    SITE_DESCRIPTIONS,
    SITE_PRESENCES,
    SiteDescription,
    SitePresence,
)
from p2p_aios.types.sites import DESCRIPTION_BYTES_MAX, DescribeSite, ReportPresence
from p2p_aios.units import Address


def check_description(_: State, __: Address, action: DescribeSite) -> None:
    """Raises Invalid(`tables_malformed`)."""
    names = {table.name for table in action.tables if table.name}
    if len(names) < len(action.tables) or len(schema.encode(action)) > DESCRIPTION_BYTES_MAX:
        why = f"each table needs its own name, and all must fit into {DESCRIPTION_BYTES_MAX} bytes"
        raise Invalid("tables_malformed", why)


def describe_site(env: Environment, sender: Address, action: DescribeSite) -> None:
    check_description(env.state, sender, action)
    stays = action.tables or action.needs_approval
    presence = SitePresence(action.needs_approval, env.context.timestamp_ms)
    env.state.put(SITE_DESCRIPTIONS, sender, SiteDescription(action) if stays else None)
    env.state.put(SITE_PRESENCES, sender, presence if stays else None)


def report_presence(env: Environment, sender: Address, _: ReportPresence) -> None:
    """Raises Invalid(`unknown_site`)."""
    if (before := env.state.get(SITE_PRESENCES, sender)) is None:
        raise Invalid("unknown_site", "this account has not described itself as a site")
    presence = SitePresence(before.needs_approval, env.context.timestamp_ms)
    env.state.put(SITE_PRESENCES, sender, presence)
