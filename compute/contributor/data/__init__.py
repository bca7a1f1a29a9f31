"""The rows of a contributor: from its file, arrays or dataset, and its secret test rows."""
