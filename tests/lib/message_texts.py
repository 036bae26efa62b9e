#!/usr/bin/env python3
"""Checks that the product decides by the code and the reason of a Status, never by the text of its message.

It finds searches and comparisons in message(), in variables that were initialized from it, and in variables with the usual
names of messages. It does not follow a text into a function whose parameter has another name.

dqlite-ctl gets most texts as cells of a table, so there it also finds searches in cells and in the texts of the members' health,
and SQL that matches texts or compares the words of the health.
"""

import pathlib
import re
import sys

# The number of lines that may look at a text in each file, and why.
ALLOWED = {
    # Wire decoders
    "codec/base/status.h": (1, "the protocols have no field for the reason"),
    "vfs/sqlite/lock_claim.cc": (2, "a leader of 0.37.0 gives these two refusals no reason"),
    # Suppression of repeated text
    "extension/node/report/cluster_report.h": (2, "lists a problem once"),
    "extension/programs/ctl/contact/target.cc": (1, "appends a cause unless the message has it"),
    "extension/programs/ctl/commands/status_command.cc": (1, "names a member once in a warning"),
    "extension/node/health/health.cc": (1, "lists a problem once"),
    "extension/node/health/node_condition.cc": (2, "appends a cause unless the message has it"),
    "extension/node/node_monitor.cc": (1, "logs a warning once, although its amounts change"),
    "raft/bootstrap/founding_client.cc": (3, "names an address once"),
    "raft/net/transport.cc": (1, "logs a repeated refusal less often"),
    "vfs/access/lease_protocol.cc": (1, "states the outcome once, although the server's refusal has one"),
    "vfs/database/file_watcher.cc": (1, "logs a lasting failure once"),
    "vfs/replica/checkpointer.cc": (1, "reports a lasting corruption to the verifier once"),
    "vfs/replica/repairer.cc": (1, "logs a lasting obstacle once"),
    "vfs/sqlite/error_codes.cc": (1, "logs a repeated error once"),
    # Texts in dqlite-ctl that are no messages
    "extension/programs/ctl/setup/record/unit_syntax.cc": (1, "parses a command of a unit"),
    "extension/programs/ctl/shell/shell.cc": (1, "omits SQLite's own tables"),
    "extension/programs/ctl/terminal/table.cc": (1, "writes an infinite number as JSON"),
    # Clients that receive only text
    "extension/sql/leader_database.cc": (3, "Canonical's protocol has one code for several failures"),
    "vfs/options/open_request.cc": (1, "names a variable in the error of a host, which does not know where a value comes from"),
}

NAMES = r"(?:\w+_)?(?:message|warning|problem|fault|reason|refusal|failure|cause|why)_?"
SEARCH = r"(?:\.|->)\s*(?:r?find\w*|starts_with|ends_with|contains|compare)\("
OWNER = r"(?:[\w.]|->|\(\))*"

FORBIDDEN = ('a.message().find("x")', 'a.status().message()\n.starts_with(b)', 'kText != a->status().message()', 'a.message() == b',
             'a.message().empty()', 'strstr(a.message().c_str(), "x")', 'auto text = a.message(); text.ends_with(b)', 'a.warning == "x"',
             'std::string_view(a.message()).find(b)')
HARMLESS = ('a.reason() == Reason::kDropped', 'log(a.message() + "message == x")', '// a.message() == b', 'message.empty()', 'a == message.term')

CTL = ("extension/programs/ctl/", "extension/programs/dqlite_ctl.cc")
HEALTH_TEXTS = r"(?:problem|advice|command|failover|files|copy_progress|copy_obstacle|feature_level_reason)"
FORBIDDEN_IN_CTL = ("""query("SELECT 1 WHERE problem LIKE '%new%'")""", '"WHERE instr(text, ?)"', """"WHERE state = 'leader'" """,
                    """"json_extract(value, '$.command') = 'import'" """, 'plan.at(0, "plan").text.starts_with(a)', 'member.failover == "yes"',
                    'advice->command.starts_with("role ")', 'health.at(row, "failover").text != "yes"', 'health.table.at(row, "role").text == "voter"')
HARMLESS_IN_CTL = ("advice.kind == AdviceKind::kImport", "member.failover.empty()", '"looks like a glob"', "// problem LIKE a",
                   'rows.at(0, "runs").text == "1"')


def lines_that_inspect(source: str) -> list[int]:
    """Returns the numbers of the lines that search or compare a message."""
    code = re.sub(r'''//.*|'(?:\\.|[^'\\])'|"(?:\\.|[^"\\\n])*"''', lambda found: '""' if found[0][0] == '"' else "", source)
    copies = re.findall(rf"(?:string|string_view|auto)&? (\w+)(?: =\s*|[({{]){OWNER}\bmessage(?:\(\)|\.substr)", code)
    call = r"\b(?:message|what)\(\)"
    text = rf"(?:{call}|\b(?:{'|'.join([NAMES, *copies])})\b(?:\(\))?)"
    patterns = (rf"{text}\)?\s*{SEARCH}", rf"{SEARCH}{OWNER}\bmessage(?:\(\))?\)", rf'{text}\s*[!=]=\s*""', rf"{call}\.(?:empty|substr)\(",
                rf"(?:{call}|\bmessage_?)\s*[!=]=(?!\s*nullptr)", rf"[!=]=\s*{OWNER}{call}",
                rf"\b(?:str(?:case)?str|strn?(?:case)?cmp|regex_\w+|search)\({OWNER}{text}")
    return sorted({code.count("\n", 0, found.start()) + 1 for pattern in patterns for found in re.finditer(pattern, code)})


def ctl_lines_that_inspect(source: str) -> list[int]:
    """Returns the numbers of the further lines in which dqlite-ctl decides by a text of the library."""
    code = re.sub(r"(?m)(?:^|\s)//.*", lambda found: "\n" * found[0].count("\n"), source)
    patterns = (r"\b(?:LIKE|GLOB|REGEXP|MATCH)\b|\binstr\(", rf"\b(?:{HEALTH_TEXTS}|state|role|text)(?:'\))? (?:!?=|<>|IN) \(?'\w",
                rf"(?:\.|->)(?:text|{HEALTH_TEXTS})\s*{SEARCH}(?!')", rf'(?:\.|->){HEALTH_TEXTS}\s*[!=]=\s*"',
                rf'"(?:{HEALTH_TEXTS}|role)"\)(?:\.text)?\s*[!=]=\s*"', r'health[\w.>-]*at\(\w+, "state"\)\.text\s*[!=]=')
    return sorted({code.count("\n", 0, found.start()) + 1 for pattern in patterns for found in re.finditer(pattern, code)})


def offending_lines(path: pathlib.Path) -> list[int]:
    source = path.read_text()
    in_ctl = ctl_lines_that_inspect(source) if str(path).startswith(CTL) else []
    return sorted({*lines_that_inspect(source), *in_ctl})


def main() -> None:
    assert all(map(lines_that_inspect, FORBIDDEN)) and not any(map(lines_that_inspect, HARMLESS))
    assert all(map(ctl_lines_that_inspect, FORBIDDEN_IN_CTL)) and not any(map(ctl_lines_that_inspect, HARMLESS_IN_CTL))
    sources = (path for module in ("codec", "raft", "vfs", "extension") for path in pathlib.Path(module).rglob("*") if path.suffix in (".h", ".cc"))
    found = {str(path): offending_lines(path) for path in sources}
    errors = []
    for name in sorted({*found, *ALLOWED}):
        lines, allowed = found.get(name, []), ALLOWED.get(name, (0, ""))[0]
        if len(lines) > allowed:
            errors.append(f"{name} searches or compares a message in lines {lines} ({allowed} allowed); use a code, a reason or a kind")
        elif len(lines) < allowed:
            errors.append(f"{name} needs only {len(lines)} of its {allowed} exceptions; update {__file__}")
    print("\n".join(errors) or "no decision depends on the text of a message")
    sys.exit(bool(errors))


if __name__ == "__main__":
    main()
