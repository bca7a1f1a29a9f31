"""Repeats a published experiment on learning with hostile workers, with the rules of AIOS.

Source: Karimireddy, He, Jaggi, "Byzantine-robust learning on heterogeneous datasets via bucketing",
ICLR 2022, section 6.2 (arXiv:2006.09365). 25 workers learn the digits of MNIST, and 5 of them are
hostile. Each honest worker has only one or two of the ten digits. In each of 600 steps, every
worker sends one gradient, and an aggregation rule combines them.

Deviations from the paper:

- The rules are those of learning tasks, in exact integers (`compute.exact.aggregation`). Krum,
  centered clipping and the geometric median are not exactly those of the paper. Their modules say
  how they differ.
- The model is a small neural network without convolutions, and the images have a quarter of the
  pixels. So the experiment needs no GPU. The learning rate fits this model.
- Workers draw the rows of each step independently, not in the order of a shuffled list.

Read in this order: `setting`, `attackers`, `play`, `results`, `report`.
"""
