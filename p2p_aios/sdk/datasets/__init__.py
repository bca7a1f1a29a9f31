"""Records of datasets on the chain, for programs."""
