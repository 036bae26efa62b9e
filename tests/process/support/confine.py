"""Runs a command under a seccomp filter, as systemd does for a hardened unit.

    confine.py RULES COMMAND...

RULES is JSON. `allowed`: the only system calls that do not kill the process. `families`: the only address families that
socket() accepts. `refused`: system calls that fail with EPERM. `fatal`: system calls that kill the process.
"""

import ctypes
import errno
import json
import os
import socket
import sys

KILL_PROCESS, ERRNO, ALLOW, EQUAL = 0x80000000, 0x50000, 0x7fff0000, 4
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p


class Comparison(ctypes.Structure):
    _fields_ = [("argument", ctypes.c_uint), ("operator", ctypes.c_int), ("value", ctypes.c_uint64), ("mask", ctypes.c_uint64)]


def load(default, rules):
    context = ctypes.c_void_p(seccomp.seccomp_init(ctypes.c_uint32(default)))
    for action, name, first_argument in rules:
        number = seccomp.seccomp_syscall_resolve_name(name.encode())
        comparison = Comparison(0, EQUAL, first_argument or 0, 0)
        if number >= 0:  # otherwise it is a call of another processor
            assert seccomp.seccomp_rule_add_array(context, ctypes.c_uint32(action), number, int(first_argument is not None), ctypes.byref(comparison)) == 0
    assert seccomp.seccomp_load(context) == 0


given = json.loads(sys.argv[1])
if "families" in given:
    kept = [getattr(socket, name) for name in given["families"]]
    load(ALLOW, [(ERRNO | errno.EAFNOSUPPORT, "socket", family) for family in range(64) if family not in kept])
if "refused" in given:
    load(ALLOW, [(ERRNO | errno.EPERM, name, None) for name in given["refused"]])
if "fatal" in given:
    load(ALLOW, [(KILL_PROCESS, name, None) for name in given["fatal"]])
if "allowed" in given:
    load(KILL_PROCESS, [(ALLOW, name, None) for name in given["allowed"]])
os.execvp(sys.argv[2], sys.argv[2:])
