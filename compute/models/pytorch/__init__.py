"""PyTorch modules that a recipe describes (`compute.models.recipe`). torch is an optional extra.

A recipe names a module by its import path, such as `nets.small:Net`. Importing runs code, so
nothing is imported unless the owner of the machine allows this path (`compute.models.permission`).
The module is created without arguments. It gets rows of numbers, (rows, columns), and returns a
logit for each class, or the one number of a regression.

Floating-point results differ a little between machines. So nobody can replay a score exactly, and
`ledger.learning.agreement` allows a tolerance.

Read in this order: `state` (what is sent), `family`, `running`, `instance`, `probing` (what a
recipe says), `loop` and `dp_sgd`. The first three can be imported without torch.
"""
