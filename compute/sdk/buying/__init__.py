"""The buyer: orders work from workers, pays for it once, and collects the results.

Programs use it through `sdk.batches`, `sdk.trainings` and `sdk.jobs`. Read it in this order.

1. `prices`, `offers` and `outcomes`: what a part pays, who takes it, and why it waits or fails.
2. `core`: all decisions about orders and money, without input or output.
3. `journal`: what the core stores. An order is on disk before a node gets it.
4. `driver`: carries the effects of the core out. It reads the chain with `watching` and `signed`.
5. `parts`, `trials` and `confidential`: the blobs of each kind of job, uploaded by `pacing`.
6. `cancelling`: stops a run, and gets back what is not yet earned.

`batch` takes a batch from its file to its output. `versions` chooses the version of its engine,
`rows` keeps its rows, and `division` cuts them into parts. `quotes` prices these, and `limits` says
what will hold them up. `output` writes while the driver buys. `trial_prices` has the terms of a
training, and `reading` has what commands read of jobs outside a run.
"""
