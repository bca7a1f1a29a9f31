"""The model folders of AIOS: `model` opens one, and `predicting` sends it the `cells` of rows."""
