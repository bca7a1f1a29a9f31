"""The buyer's decisions, without input or output: `step(buyer, event, now_s)` returns effects.

Time and chance are arguments, so a simulator repeats any run from its seed. Read it in this order.

1. `records`: what is stored about parts and orders. `book` keeps them, and adds up their cost.
2. `messages`: the events and effects, and what a driver must promise.
3. `state`: all that one run knows. `step` takes it through one turn after another.

The life of an order, whatever it is a part of:

4. `ordering` uploads and signs it, at the prices of `pricing`.
5. `transactions`: nothing is sent before it is stored and within the bound on cost.
6. `following` reads its job, and counts its end. `fetching` gets its output.
7. `results` decides which outputs are checked, and which count.
8. `settling` pays for a confidential order, demands its output, or accuses its worker.

The policies say which part goes to which worker, and when:

- `public`: a batch whose workers the chain draws, audits and pays.
- `confidential`: a batch whose workers the buyer chooses, by `draw` among its `readers`.
- `seats`: a confidential training, whose `course` gets a further part with each accepted state.
- `trials`: a public training, which has one order for each trial.
"""
