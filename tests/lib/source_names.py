"""Finds the names that the product's files use and declare, from their text and without parsing C++.

The results are approximate. They rely on clang-format, which begins each declaration of a namespace in the first column.
Paths are relative to the current directory, which must be the root of the tree.
"""

import functools
import pathlib
import re
import subprocess

MODULES = ["codec", "raft", "vfs", "extension"]
COMMENT_OR_LITERAL = re.compile(r'''//.*|/\*[\s\S]*?\*/|R"(\w*)\([\s\S]*?\)\1"|"(?:\\.|[^"\\\n])*"|(?<!\d)'(?:\\.|[^'\\\n])*'|^#include.*''', re.MULTILINE)
# A call, a name with a capital letter, or a name of the standard library. Other names are mostly those of variables.
FREE_NAME = re.compile(r"(?<![\w.])(?<!->)(?:\w+(?=\()|(?:k?[A-Z])\w*|(?<=std::)\w+)")
# The name of a macro, a type, a function or a constant whose declaration begins in the first column.
DECLARATION = re.compile(r"^(?:#define |(?:class|struct|enum class|enum|using) (?:\w+::)*|[^\s#}].*?)"
                         r"\b(\w+)(?:\(|\[| =| \{|\{| :| final|;| .*\\$)", re.MULTILINE)
# Any name that follows a type, or a word such as `class`. clang-format puts a space before an operator, but not before the `*` of a type.
AFTER_TYPE = re.compile(r"(?:\b(?!(?:return|else|case|new|throw|const|constexpr|static|inline|virtual|explicit|public|mutable|friend)\b)\w+"
                        r"|\w[>&*]+) (?=(\w+))")
ENUMERATORS = re.compile(r"\benum\b[^;{]*\{([^}]*)")


def product_files(suffixes=(".h", ".cc")):
    return sorted(str(path) for module in MODULES for path in pathlib.Path(module).rglob("*.*") if path.suffix in suffixes)


def only_code(text):
    """Returns the text without comments, literals and includes."""
    return COMMENT_OR_LITERAL.sub("", text)


@functools.cache
def code_of(path):
    return only_code(pathlib.Path(path).read_text())


@functools.cache
def identifiers(text):
    return set(re.findall(r"\b[A-Za-z_]\w*", text))


def free_names(code):
    """Returns the functions, types, constants and macros that the code names, except as members of an object."""
    return set(FREE_NAME.findall(code))


@functools.cache
def declared_names(path):
    return set(DECLARATION.findall(code_of(path)))


def own_names(path):
    """Returns the names that a file declares in any scope."""
    code = code_of(path)
    return declared_names(path).union(AFTER_TYPE.findall(code), *map(identifiers, ENUMERATORS.findall(code)))


def system_includes_in(text):
    return set(re.findall(r"^#include <([^>]+)>", text, re.MULTILINE))


@functools.cache
def system_includes(path):
    return system_includes_in(pathlib.Path(path).read_text())


@functools.cache
def system_names(header, language="c++"):
    """Returns all names in a system header and in those that it includes. The set is empty if the header is for another processor."""
    dialect = "-std=c++23" if language == "c++" else "-D_GNU_SOURCE"
    done = subprocess.run(["c++", dialect, "-E", "-dD", "-P", "-x", language, "-"], input=f"#include <{header}>", capture_output=True, text=True)
    return identifiers(done.stdout) if done.returncode == 0 else set()
