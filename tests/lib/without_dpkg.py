"""Makes this machine look like one without Debian's package tools."""

import pathlib

PACKAGE_TOOLS = ("dpkg", "apt", "dnf", "pacman", "apk", "sudo")


def link_commands(directory: pathlib.Path, hidden: tuple[str, ...] = ()) -> pathlib.Path:
    """Returns a new directory for PATH with the system's commands, except package tools and those that begin with a word of `hidden`."""
    directory.mkdir()
    for command in pathlib.Path("/usr/bin").iterdir():
        if not command.name.startswith(PACKAGE_TOOLS + hidden):
            (directory / command.name).symlink_to(command)
    return directory
