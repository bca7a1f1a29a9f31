"""What a site may say about itself."""

from p2p_aios.ledger.studies.queries import get_tables
from p2p_aios.types.sites import DescribeSite, OfferedTable, ReportPresence
from p2p_aios.units import AIOS
from tests.ledger.studies.test_studies import A, Consortium

LABS = OfferedTable("labs", ("age",))


def test_a_description_is_bounded_and_comes_before_signs_of_life():
    world = Consortium()
    for tables in ((LABS, LABS), (OfferedTable("wide", ("x" * 256,) * 128),)):
        refused = world.transaction(A, DescribeSite(tables, False), fee=AIOS // 10)
        assert world.execute([refused]).receipts[0].code == "tables_malformed"
    early = world.execute([world.transaction(A, ReportPresence())])
    assert early.receipts[0].code == "unknown_site"
    world.do((A, DescribeSite((LABS,), True)))
    before = world.read(get_tables, A.address).presence
    world.do((A, ReportPresence()))
    after = world.read(get_tables, A.address).presence
    assert after.needs_approval
    assert after.seen_ms > before.seen_ms
