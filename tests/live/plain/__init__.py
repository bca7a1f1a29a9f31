"""Tests that share one testnet of four nodes without Ray. It stops after the last of them."""
