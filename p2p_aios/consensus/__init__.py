"""Agreement on blocks: the Simplex protocol with weighted votes, without I/O."""
