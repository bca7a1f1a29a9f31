"""Speculative decoding: one pass of the model checks several guessed tokens.

A token is always chosen from the model's own logits, which do not depend on the other rows of a
pass, and by a draw that depends only on seed and position. A guess only decides which logits are
calculated ahead. So no drafter can change an answer, and the clock may steer how much is guessed.

`drafter` has the interface, and `lookup`, `forced` and `model` the drafters. `drafting` asks them,
as long as `pacing` expects a gain, and the `speculator` runs the pass. Other packages use `api`.

Source: Leviathan et al. 2023, https://arxiv.org/abs/2211.17192. Deviation: a guess is accepted only
if it is the very token that the seed gives, where the paper keeps only the distribution.
"""
