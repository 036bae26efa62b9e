#!/usr/bin/python3
"""Prints the words of each page of the manual beside its budget, and the total.

The budgets are a guide, so a long page is no failure. The check fails only if a page in docs/ has no budget, or if the
README's index does not link to it. A link in any table of the README counts, but one in its running text does not.
"""

import pathlib
import re
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUDGETS = {
    "README.md": 1150,
    "CONTRIBUTING.md": 950,
    "docs/CHANGELOG.md": 1300,
    "docs/applications.md": 1450,
    "docs/architecture.md": 950,
    "docs/archive-stores.md": 800,
    "docs/archive.md": 1500,
    "docs/clients.md": 500,
    "docs/comparison.md": 750,
    "docs/containers.md": 700,
    "docs/deploy.md": 1200,
    "docs/dqlite-ctl.md": 900,
    "docs/dqlite-run.md": 1350,
    "docs/frameworks.md": 1100,
    "docs/install.md": 1000,
    "docs/migrate.md": 400,
    "docs/operate.md": 1350,
    "docs/performance.md": 1450,
    "docs/promises.md": 2350,
    "docs/reference.md": 6100,
    "docs/security.md": 1300,
    "docs/single.md": 800,
    "docs/tenants.md": 650,
    "docs/troubleshooting.md": 1450,
}


def count_words(page: str) -> int:
    """Returns the number of words as `wc -w` counts them in a UTF-8 locale."""
    return len((ROOT / page).read_text(encoding="utf-8").split())


def indexed_pages() -> set[str]:
    rows = re.findall(r"^\|.*", (ROOT / "README.md").read_text(encoding="utf-8"), re.MULTILINE)
    return {page for row in rows for page in re.findall(r"\]\((docs/[^)#]+)", row)}


def print_row(name: str, words: int, budget: int) -> None:
    print(f"{name:<26}{words:>7}{budget:>8}{f'  {words - budget} over' if words > budget else ''}")


def main() -> int:
    docs = sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md"))
    words = {page: count_words(page) for page in ("README.md", "CONTRIBUTING.md", *docs)}
    print(f"{'page':<26}{'words':>7}{'budget':>8}")
    for page, count in words.items():
        print_row(page, count, BUDGETS.get(page, 0))
    print_row("total", sum(words.values()), sum(BUDGETS.get(page, 0) for page in words))

    indexed = indexed_pages()
    problems = [f"{page} has no word budget; add one to tests/lib/word_budgets.py" for page in docs if page not in BUDGETS]
    problems += [f"{page} is not in the index; link to it from the table of pages in README.md" for page in docs if page not in indexed]
    for problem in problems:
        print(problem)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
