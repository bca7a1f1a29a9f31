"""Confidential work: each part is encrypted for one worker, and the buyer checks it.

docs/concepts/confidential-jobs.md has the protocol, and `buying.core` all decisions.

1. `terms` is what the user chooses, and `advice` what the command and Python say about that.
2. `secrecy` keeps the key and the readers of a job from run to run.
3. `parts` encrypts and moves the blobs of orders, whatever they contain.
4. `batch` has the contents of a batch. `checking` finds its wrong results, and `summary` says what
   it has come to.
5. `states` has the contents of a training, and `training` quotes and runs it.
"""
