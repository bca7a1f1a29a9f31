"""`aios job`: orders work from workers, follows it, and ends it. Read it in this order.

1. `commands` is the group. `options` and `result` are what its commands read and print.
2. `run` orders a batch, `train` a training, and `order` a single job from its `inputs`.
3. `finding` tells what an id names. `following` shows and awaits that, and `listing` lists it.
4. `cancel` ends work, and `finished` writes the rows of a batch that has ended early.
"""
