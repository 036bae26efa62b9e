"""A checker of isolation. README.md describes it."""
