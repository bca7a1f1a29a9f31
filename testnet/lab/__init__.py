"""Experiments: benchmarks, attacks, the economy, and the simulator of consensus."""
