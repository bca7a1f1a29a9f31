"""Runs the folder of a testnet inside this process: its one validator, and its sites or workers.

Sites, ledger, audits, RPC and proofs are those of every network. But there is no consensus, libp2p
or Ray, and a block is made as soon as its work is there.

- `running` starts and ends the parts.
- `chain` makes the blocks.
- `jobs` adds the validator's duties and the job service, if the plan has batches.
"""
