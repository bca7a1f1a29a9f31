"""The site decides: requests for its data, and the decisions of its owner."""
