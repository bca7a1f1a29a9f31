"""The buyer of batches and trainings."""
