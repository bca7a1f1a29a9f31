"""Experiments: benchmarks, attacks, the economy, and the simulator of consensus.

`bench` measures AIOS, and `simulate` tests its consensus. `attack` plays the `strategies` against
learning tasks, `bucketing` repeats a published experiment, and `economy` compares incomes. They
share `resuming` (kept results), `findings`, `mnist` and `browser`.
"""
