"""A neural network by federated averaging: `settings`, `inputs`, `planned`, `network`, `report`."""
