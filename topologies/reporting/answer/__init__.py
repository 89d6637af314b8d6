"""The answer to a run or a comparison: `decision` computes it, and `sentences` puts it into words."""
