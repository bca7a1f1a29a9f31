"""A whole kind of study: it counts the rows with a value above a bound."""
