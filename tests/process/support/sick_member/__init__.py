"""A cluster in which one machine works badly. See README.md."""
