#!/usr/bin/python3
"""Checks that everything exists to which comments, docs and names of tests refer.

Tags: `[B7]` and `[V-C6]` are hazards (tests/HAZARDS.md), and `[E12]` is a scenario (tests/SCENARIOS.md). The name of a
test begins with its tags, as in `A8_...` or `V_C6_...`.
Files: a path such as `raft/node.h` starts at the root, at the folder of the file that names it, or at one above. A
source may be named without its folder.
Links in pages: the file must exist, and the heading behind the #.
The index: a table of the README must link to each page in docs/, and CONTRIBUTING.md to each page in docs/contributing/.
That folder is not installed, so the README and the other pages must not link into it.
"""

import functools
import io
import pathlib
import re
import sys
import tokenize
import unicodedata
from collections.abc import Iterator

ROOT = pathlib.Path(__file__).resolve().parents[2]
HAZARDS = ROOT / "tests" / "HAZARDS.md"
SCENARIOS = ROOT / "tests" / "SCENARIOS.md"
FOR_CONTRIBUTORS = ROOT / "docs" / "contributing"

TAG = r"(?:V-)?[A-Z][0-9]+"
TAGS = re.compile(rf"(?<![\w)\]])\[({TAG}(?: [ivx]+)?(?:, (?:{TAG}|[ivx]+))*)\]")
TEST = re.compile(r"^(?:IGNORE_)?TEST\(\w+, ((?:(?:V_)?[A-Z][0-9]+_)+)", re.MULTILINE)
PATH = re.compile(r"(?<![\w./*{<$-])(?!folder/)(?:\w[\w.-]*/)+\w[\w.-]*\.(?:h|cc|md|py|sh|test)\b(?![\w/*])"
                  r"|(?<![\w./*{<$-])\w[\w.-]*\.(?:h|cc|md)\b(?![\w/*])")
LINK = re.compile(r"\[[^\]]*\]\(([^)\s]+)\)")
CODE = re.compile(r"^(?P<fence>```+).*?^(?P=fence)|`[^`\n]*`", re.MULTILINE | re.DOTALL)
URL = re.compile(r"\b[a-z]+://\S+|\b(?:www\.|github\.com|sqlite\.org)\S*")


def files() -> list[pathlib.Path]:
    """Returns all files that people write. It does not ask git, which may be missing."""
    found = []
    # The build directories are not entered, because other steps remove directories there meanwhile.
    entries = [entry for entry in ROOT.iterdir() if not entry.name.startswith(("build", "."))]
    for path in sorted(path for entry in entries for path in (entry, *entry.rglob("*"))):
        inner = path.relative_to(ROOT).parts
        if "__pycache__" in inner or "corpus" in inner or not path.is_file():
            continue
        if path.suffix in (".cc", ".h", ".md", ".py", ".sh", ".test", ".txt", ".c", ".go") or not path.suffix:
            found.append(path)
    return found


def python_comments(text: str) -> Iterator[tuple[int, str]]:
    for token in tokenize.generate_tokens(io.StringIO(text).readline):
        if token.type == tokenize.COMMENT or token.type == tokenize.STRING and token.string.startswith('"""'):
            yield from enumerate(token.string.splitlines(), token.start[0])


def prose(path: pathlib.Path, text: str) -> Iterator[tuple[int, str]]:
    """Yields the lines of a file that are written for people, with their numbers."""
    if path.suffix == ".md":
        yield from enumerate(text.splitlines(), 1)
    elif path.suffix == ".py" or text.startswith("#!/usr/bin/python3"):
        yield from python_comments(text)
    else:
        sign = "//" if path.suffix in (".cc", ".h", ".c", ".go") else "#"
        for number, line in enumerate(text.splitlines(), 1):
            _, found, comment = line.partition(sign)
            if found:
                yield number, comment


def expand(tags: str) -> Iterator[str]:
    """Splits `A9 i, iii` and `C6, V-C7` into two tags each."""
    for tag in tags.split(", "):
        if not tag[0].islower():
            yield tag.split(" ")[0]


def defined_tags() -> tuple[set[str], set[str]]:
    hazards = set(re.findall(rf"^(?:- \*\*|\| )({TAG})\b", HAZARDS.read_text(), re.MULTILINE))
    scenarios = set(re.findall(rf"^\| ({TAG})\b", SCENARIOS.read_text(), re.MULTILINE))
    return hazards, scenarios


@functools.cache
def all_names() -> set[str]:
    return {path.name for path in files()}


def exists(name: str, beside: pathlib.Path) -> bool:
    if "/" not in name and not name.endswith(".md"):
        return name in all_names()
    return any((folder / name).is_file() for folder in (beside, *beside.parents) if folder.is_relative_to(ROOT))


@functools.cache
def anchors(page: pathlib.Path) -> set[str]:
    """Returns the names that GitHub gives to the headings of a page."""
    found: set[str] = set()
    for heading in re.findall(r"^#+ +(.+?) *#*$", re.sub(r"^```.*?^```", "", page.read_text(), flags=re.M | re.S), re.MULTILINE):
        kept = (c for c in heading.lower() if c in " -_" or unicodedata.category(c)[0] in "LNM")
        name = "".join(kept).replace(" ", "-")
        found.add(next(n for n in (name, *(f"{name}-{i}" for i in range(1, 99))) if n not in found))
    return found


def is_installed(page: pathlib.Path) -> bool:
    return page == ROOT / "README.md" or page.is_relative_to(ROOT / "docs") and not page.is_relative_to(FOR_CONTRIBUTORS)


def broken_links(path: pathlib.Path, text: str) -> Iterator[str]:
    for link in LINK.findall(CODE.sub("", text)):
        if re.match(r"[a-z]+:", link):
            continue
        name, _, anchor = link.partition("#")
        target = (path.parent / name).resolve() if name else path
        if not target.exists():
            yield f"links to {link}: there is no such file"
        elif anchor and anchor not in anchors(target):
            yield f"links to {link}: there is no such heading"
        elif is_installed(path) and target.is_relative_to(FOR_CONTRIBUTORS):
            yield f"links to {link}, which is not installed"


def problems_of(path: pathlib.Path, tags: set[str]) -> Iterator[str]:
    text = path.read_text(errors="replace")
    for number, line in prose(path, text):
        line = URL.sub("", line)
        for tag in (tag for found in TAGS.findall(line) for tag in expand(found)):
            if tag not in tags:
                yield f"{number}: [{tag}] is neither a hazard nor a scenario"
        for name in PATH.findall(line):
            if not exists(name, path.parent):
                yield f"{number}: there is no {name}"
    for names in TEST.findall(text) if path.suffix == ".cc" else []:
        for tag in re.findall(r"(?:V_)?[A-Z][0-9]+", names):
            if tag.replace("_", "-") not in tags:
                yield f" a test is named {names}...: {tag} is neither a hazard nor a scenario"
    if path.suffix == ".md":
        yield from (f" {problem}" for problem in broken_links(path, text))


def unindexed_pages() -> list[str]:
    rows = re.findall(r"^\|.*", (ROOT / "README.md").read_text(), re.MULTILINE)
    indexed = {link.partition("#")[0] for row in rows for link in LINK.findall(row)}
    indexed |= {link for link in LINK.findall((ROOT / "CONTRIBUTING.md").read_text()) if not is_installed(ROOT / link)}
    pages = {str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md")}
    return sorted(pages - indexed)


def main() -> int:
    hazards, scenarios = defined_tags()
    shared = {tag[0] for tag in hazards} & {tag[0] for tag in scenarios}
    problems = [f"hazards and scenarios share the letter {letter}" for letter in sorted(shared)]
    problems += [f"{page} is not in the index; link to it from the table of pages in README.md, or from CONTRIBUTING.md" for page in unindexed_pages()]
    checked = files()
    for path in checked:
        problems += [f"{path.relative_to(ROOT)}:{problem}" for problem in problems_of(path, hazards | scenarios)]
    print("\n".join(problems) or f"{len(checked)} files, {len(hazards)} hazards, {len(scenarios)} scenarios")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
