#!/usr/bin/env python3
"""Checks that no condition on a Status reads backwards.

A Status is true on success, so `if (!failure)` means that something has failed. If the name of a Status describes a failure,
conditions must say `failure.is_ok()`. The type of a name is taken from the closest declaration before its use, otherwise from
the header of the source file, otherwise from the headers in its directory, otherwise from all headers. Ambiguous names are skipped.
"""
import re
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PARTS = ("codec", "raft", "vfs", "extension")
FAILURE_WORDS = {"broken", "cause", "damage", "damaged", "error", "failed", "failure", "fault", "interrupted", "loss", "lost", "obstacle", "poisoned",
                 "problem", "reason", "refusal", "refused", "stale", "unreadable", "warning", "why"}

COMMENT_OR_LITERAL = re.compile(r"""//.*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\])'""")
DECLARATION = re.compile(r"\b(?!return\b|else\b)(\w+(?:<[^;(){}\n]*>)?\*?)&? (\w+)(?= =| :| DQLITE_|[;,(){])")
OPERAND = re.compile(r"(?<![\w.>:])(?P<owner>(?:\w+(?:\(\))?(?:\.|->))*)(?P<name>\w+)\b(?=(?P<call>\((?:[^()]|\([^()]*\))*\))?)")

BACKWARD = ("if (!fault) {", "if (fault) {", "a = fault ? b : c;", "a = b && state.fault;", "if (a = b; fault) {")
HARMLESS = ("if (!fault.is_ok()) {", "return fault;", "std::optional<Status> fault; if (fault) {", "Status synced; if (!synced) {")

Declarations = dict[str, list[tuple[int, str]]]  # the offset and the type of each declaration of a name


def code_of(path: Path) -> str:
    return COMMENT_OR_LITERAL.sub(lambda match: " " * len(match[0]), path.read_text())


def describes_failure(name: str, is_call: bool) -> bool:
    words = name.strip("_").split("_")
    if is_call and len(words) > 1:  # most of these names are actions, such as recover_failed()
        return words[0] in FAILURE_WORDS or words[-1] in ("error", "failure", "refusal")
    return not FAILURE_WORDS.isdisjoint(words)


def declarations_in(code: str) -> Declarations:
    found: Declarations = {}
    for match in DECLARATION.finditer(code):
        found.setdefault(match[2], []).append((match.start(), match[1]))
    return found


def is_condition(before: str, after: str) -> bool:
    before, after = before.rstrip(), after.lstrip()
    if not after.startswith((")", ";", ",", "}", "?", "&&", "||")) or before.endswith(("*", "==", "!=")):
        return False
    if before.endswith(("!", "&&", "||", "if (", "while (", "<bool>(")) or after.startswith(("?", "&&", "||")):
        return True
    return before.endswith(";") and after.startswith(")")


def types_in_headers(name: str, path: Path, headers: dict[Path, Declarations]) -> set[str]:
    declaring = [header for header in headers if name in headers[header]]
    own = [header for header in declaring if header == path.with_suffix(".h")]
    nearby = [header for header in declaring if header.parent == path.parent]
    return {type_name for header in own or nearby or declaring for _, type_name in headers[header][name]}


def backward_conditions(code: str, path: Path, headers: dict[Path, Declarations]) -> Iterator[tuple[int, int]]:
    """Yields the start and the end of each operand that needs is_ok()."""
    local = declarations_in(code)
    for match in OPERAND.finditer(code):
        name, call = match["name"], match["call"] or ""
        start, end = match.start(), match.end() + len(call)
        if not describes_failure(name, bool(call)) or not is_condition(code[max(0, start - 80):start], code[end:end + 80]):
            continue

        earlier = [type_name for offset, type_name in local.get(name, []) if offset < start]
        types = types_in_headers(name, path, headers)
        if earlier and not (match["owner"] and types):
            types = {earlier[-1]}
        if types == {"Status"}:
            yield start, end


def main() -> int:
    assert all(any(backward_conditions(f"Status fault; {use}", ROOT, {})) for use in BACKWARD)
    assert not any(any(backward_conditions(f"Status fault; {use}", ROOT, {})) for use in HARMLESS)

    sources = {path: code_of(path) for part in PARTS for path in sorted((ROOT / part).rglob("*")) if path.suffix in (".h", ".cc")}
    headers = {path: declarations_in(code) for path, code in sources.items() if path.suffix == ".h"}

    count = 0
    for path, code in sources.items():
        for start, end in backward_conditions(code, path, headers):
            line = code.count("\n", 0, start) + 1
            print(f"{path.relative_to(ROOT)}:{line}: condition reads backwards: a Status is true on success; write {code[start:end]}.is_ok()")
            count += 1
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
