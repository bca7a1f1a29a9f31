"""Accounts that have signed in with their key. They are guests of the node, not its operator.

- `sign_in` gives a token for a signature, and recognizes it later.
- `readers` says who may read a private network, and `joining` lets the invited become members.
- `standing` reads from the chain what an account has at stake. Keys cost nothing, so the quotas
  depend on this.
- `uploads` limits the bytes that guests store.
"""
