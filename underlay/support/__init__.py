"""General-purpose helpers that know nothing about networks or experiments."""
