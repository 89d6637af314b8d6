"""Shows runs, comparisons and networks in the terminal."""
