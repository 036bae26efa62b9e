"""Helpers for the tests of dqlite_lock() and of PRAGMA locking_mode=EXCLUSIVE."""

import os
import signal
import sqlite3
import subprocess

import child
from processes import EXTENSION, wait_until

EXCLUSIVE = "PRAGMA locking_mode = EXCLUSIVE"
LOCK, TRY_LOCK, UNLOCK = "SELECT dqlite_lock(?)", "SELECT dqlite_lock(?, 0)", "SELECT dqlite_unlock()"
NO_QUORUM, NOT_LEADER, NOT_COMMITTED = 5 | 40 << 8, 8 | 40 << 8, 10 | 42 << 8


def continue_in_child(*statements_of_parent):
    """Forks. The child answers all further commands, after the parent has run these statements."""
    done, is_done = os.pipe()
    pid = os.fork()
    if pid == 0:
        os.read(done, 1)
        return

    for statement in statements_of_parent:
        child.sql(statement)
    os.write(is_done, b"x")
    os.waitpid(pid, 0)
    os._exit(0)


def lose_lock(holder):
    """Makes a former holder without the wait for the lock's period. A forked child keeps the fence of the lock that its parent releases."""
    holder.run(continue_in_child, UNLOCK)


def check_held(test, rival, name, machine):
    code, message = rival.fails(TRY_LOCK, name)
    test.assertEqual(sqlite3.SQLITE_BUSY, code, message)
    test.assertIn(f"a connection on {machine} holds it", message)


def check_fenced(test, former_holder, cause, *command):
    code, message = former_holder.fails(*command)
    test.assertEqual(NOT_COMMITTED, code, (command, message))
    test.assertIn(cause, message, command)


def ctl(test, name, *words):
    """Runs dqlite-ctl on a machine, and returns its exit status and its output."""
    command = [EXTENSION.with_name("dqlite-ctl"), *words, "--database", f"{name}/app.db"]
    done = subprocess.run(command, cwd=test.directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return done.returncode, done.stdout


def press_ctrl_c_in(waiter, *command):
    """Starts a command that asks for the first lock of a process, and sends SIGINT during its wait. Returns the process's last output."""
    def has_asked():
        tasks = f"/proc/{waiter.pid}/task"
        return subprocess.run(["grep", "-qsx", "dqlite-locks", *(f"{tasks}/{task}/comm" for task in os.listdir(tasks))]).returncode == 0

    def has_exited():
        waiter.process.send_signal(signal.SIGINT)  # one that precedes the wait is only noted
        return waiter.process.poll() is not None

    waiter.run(lambda: signal.signal(signal.SIGINT, signal.default_int_handler) and None)
    waiter.send(*command)
    wait_until(has_asked, "the request for the lock")
    wait_until(has_exited, "Ctrl-C to end the program")
    return waiter.process.stdout.read()
