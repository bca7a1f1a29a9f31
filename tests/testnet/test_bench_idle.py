"""The benchmark of an idle store, in small."""

from testnet.lab.bench.ledger.idle import measure_idle_store


async def test_an_empty_block_costs_a_few_pages():
    figures = await measure_idle_store(300, days=0.05)
    assert 4 < figures["store_written_kb_per_block"] < 28
    assert 500 < figures["store_bytes_per_kept_block"] < 1200
    assert 30 < figures["store_level_mb"] < 80
