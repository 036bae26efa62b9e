"""Encodes the call of a test's function, so that child.py can run it in another process.

The child does not import the test's module, which would be slow, and which its user may be unable to read. It gets the
function's code and a copy of each variable that the code names, including other functions of the tests:

- A module's variable is copied once, and then keeps the value that the child gives it.
- An argument, or a variable of an enclosing function, is copied for each call. `self` cannot be copied.
- A module is imported. Import a submodule, such as `urllib.request`, inside the function.
"""

import dis
import functools
import io
import marshal
import pathlib
import pickle
import sys
import types
import unittest

import child
from cluster import EXTENSION

PYTHON = "/usr/bin/python3"  # Debian's, whose sqlite3 module can load extensions; it must also run the tests
CHILD_SOURCE = pathlib.Path(child.__file__).read_text()


@functools.cache
def global_names(code):
    names = {instruction.argval for instruction in dis.get_instructions(code) if instruction.opname in ("LOAD_GLOBAL", "LOAD_NAME")}
    return names.union(*(global_names(inner) for inner in code.co_consts if isinstance(inner, types.CodeType)))


def child_can_import(function):
    package = function.__module__.partition(".")[0]
    return package == "child" or package in sys.stdlib_module_names


class CallPickler(pickle.Pickler):
    def reducer_override(self, value):
        if isinstance(value, unittest.TestCase):
            raise TypeError("cannot send the function to the child process: it uses `self`; pass the values as arguments")
        if isinstance(value, types.ModuleType):
            return child.load_module, (value.__name__,)
        if not isinstance(value, types.FunctionType) or child_can_import(value):
            return NotImplemented

        variables = {name: value.__globals__[name] for name in sorted(global_names(value.__code__)) if name in value.__globals__}
        closure = [cell.cell_contents for cell in value.__closure__ or ()]
        state = variables, closure, value.__defaults__, value.__kwdefaults__
        return child.new_function, (value.__module__, marshal.dumps(value.__code__)), state, None, None, child.bind_function


def encode(function, arguments):
    buffer = io.BytesIO()
    CallPickler(buffer).dump((function, arguments))
    return buffer.getvalue().hex()


def python_command(function, *arguments, extension=EXTENSION):
    """Returns the command that runs `function(*arguments)` as a program, with the standard library only. Its output is
    not buffered, because a forked process would print the buffer again."""
    return [PYTHON, "-S", "-u", "-c", CHILD_SOURCE, str(extension.with_suffix("")), encode(function, arguments)]
