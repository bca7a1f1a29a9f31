"""The DAO: proposals, votes by influence, and what they change.

Read `chapter` first, and `lifecycle` for the states of a proposal. `power` says who has how many
votes. `changes` carries a proposal out, with `parameters` and `channels`.
"""
