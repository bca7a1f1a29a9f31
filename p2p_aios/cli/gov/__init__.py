"""`aios gov`. `options` makes the changes of a proposal, and `words` and `showing` print them."""
