"""What only the folders of earlier releases need. Only the comparisons of their pages import it."""
