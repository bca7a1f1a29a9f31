"""Graphs that embed texts or images, or rerank pairs of texts.

At its owner, `choosing` writes a `GraphEncoder` into the model's document. By that, `pooling` makes
a vector of the graph's outputs, for the `tasks` of batches and the `skills` of agents.
"""
