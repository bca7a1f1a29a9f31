"""The state and its rules, with one package for each chapter. All functions are deterministic.

`execute` takes the context and the transactions of a block, and returns writes, receipts and
events. Nothing here reads a clock or makes random numbers. Nothing searches the whole state: there
are index records instead.

Read in this order: `execute` with `inclusion`; what a rule gets (`environment`, `state`, `table`);
what a `chapter` is, with its `query` and `weights`; and `chapters`, their list. `rulebook` and
`succession` choose the versions. `genesis` with `bounds` makes the first state.

The chapters are `money`, `registry`, `scores`, `compute`, `learning`, `storage`, `datasets`,
`oracle` and `activation`. They share `shares`, `draw`, `schedule`, `rotation` and `marks`.

Nodes and clients use `admission`, `signing`, `lookup` and `audit`.
"""
