"""The buyer: orders work from workers, pays for it once, and collects the results.

Programs use it through `sdk.batches`, `sdk.trainings` and `sdk.jobs`. Read it in this order.

What batches and trainings share:

1. `prices`: what a part pays, and which fees it causes.
2. `offers`: which workers take it, or why none does.
3. `journal`: an order is on disk before a node gets it.
4. `signed`: what became of such an order. It is sent again until that is known.
5. `outcomes`: for what work waits, and why it was handed back or refunded.
6. `cancelling`: stops a run, and gets back what is not yet earned.

A batch has one job for each part. `versions` chooses the version of its engine, `rows` keeps its
rows, and `division` cuts them into parts. `quotes` prices these, and `limits` says what will hold
them up. `parts` orders and collects, while `output` writes. `batch` joins these steps.
`confidential` takes the place of `parts` for encrypted work, and `orders` is what both share.

A public training has one order for each trial: `trial_prices` writes it, and `trials` follows it.
"""
