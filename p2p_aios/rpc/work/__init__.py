"""The history of workers, jobs and batches, from an index that the RPC process owns.

It lies in the folder of the account index, and can also be deleted at any time.

- `tables` is the database.
- `counting` enters a block into it.
- `history` follows the chain and answers clients.
"""
