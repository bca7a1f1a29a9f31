"""Runs several steps at once, with the bits, the errors and the charges that they have one by one.

A stretch is a run of consecutive steps whose charges and errors follow from the shapes of its
inputs. The first time that it meets these shapes, its steps run one by one, and what the meter
charges is recorded. From then on, the record is charged and a shortcut gives the results. A row
that would fail, or pass its ceiling, never takes a shortcut. So no charge and no error is defined
twice.

`stretches` finds them and keeps their records. `chains` divides a stretch of arithmetic into
expressions, `plans` fits these to the layout of their tensors, and `kernels` calculates each in one
pass over memory.
"""
