"""The model folder of a training job, which is also its proof of training.

Read in this order: `proof` (what is saved), `card`, `writing`, and `chain` (what a bought training
adds). `compute.verify.training` checks such a folder. Other packages use `api`.
"""
