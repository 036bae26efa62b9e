"""A program for terminal_test.py:  terminal_program.py read|wait|count|detach

read: repeats each line in capitals until "quit". wait: does not use the terminal. count: reports each SIGINT and SIGWINCH,
and exits on SIGQUIT. detach: tries to leave the session, as PHP-FPM does, and waits.
"""

import os
import signal
import sys

COUNTED = {signal.SIGINT, signal.SIGWINCH, signal.SIGQUIT}
mode = sys.argv[1]


def say(text):
    place = "foreground" if os.tcgetpgrp(2) == os.getpgrp() else "background"
    os.write(2, f"{text} in the {place}\n".encode())


signal.signal(signal.SIGINT, signal.SIG_DFL)
if mode == "count":
    signal.pthread_sigmask(signal.SIG_BLOCK, COUNTED)
if mode == "detach":
    try:
        os.setsid()
    except PermissionError:
        pass
os.write(2, f"process {os.getpid()} ".encode())
say("runs")

if mode == "read":
    while (line := input()) != "quit":
        say(line.upper())
elif mode == "count":
    count = 0
    while (number := signal.sigwait(COUNTED)) != signal.SIGQUIT:
        count += 1
        say(number.name)
    say(f"{count} signals")
else:
    signal.pause()
