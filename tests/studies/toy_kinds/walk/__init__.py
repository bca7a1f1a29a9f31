"""A training whose sites move the weights by known steps, so that its result can be calculated."""
