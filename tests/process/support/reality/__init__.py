"""Compares `dqlite-ctl status` with what a client experiences. README.md explains the parts."""
