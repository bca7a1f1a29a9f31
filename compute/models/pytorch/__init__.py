"""PyTorch modules as models. No other package uses torch, which is an optional extra.

A task names a module by its import path, such as `nets.small:Net`. Importing runs code, so nothing
is imported unless the owner of the machine allows this path (`compute.models.permission`). The
module is created without arguments. It gets rows of numbers, (rows, columns), and returns a logit
for each class, or the one number of a regression.

Floating-point results differ a little between machines. So nobody can replay a score exactly, and
`ledger.learning.agreement` allows a tolerance.
"""
