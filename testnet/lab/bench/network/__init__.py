"""Benchmarks of running nodes: finality, throughput, the RPC and the explorer."""
