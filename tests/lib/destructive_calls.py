#!/usr/bin/env python3
"""Checks that "Where data is destroyed" in vfs/README.md names each source of `extension` that deletes or overwrites something."""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CALL = re.compile(r"(?:\.|->|::)(?:remove|remove_all|unlink|unlinkat|rename|renameat|f?truncate|resize_file|copy_from)\("
                  r"|\b(?:remove_file|remove_node_file|remove_objects|drop_database)\(|\bO_TRUNC\b")

# Sources whose calls destroy no data by a decision of their own.
EXEMPT = {
    # Temporary files and sockets of the product
    "archive/database_image.cc", "archive/replay.cc", "ctl/spool_file.cc", "gateway/client_socket.cc", "gateway/database_dump.cc",
    "process/node_server.cc", "sharing/generation_file.cc", "sharing/guest_socket.cc",
    # Markers
    "node/descent_file.cc", "node/first_files.cc", "node/nested_nodes.cc", "node/reservations.cc",
    # They carry out or pass on the decision of a listed source.
    "archive/expiry.cc", "archive/store/s3_store.cc", "ctl/data_commands.cc", "ctl/sql_connection.cc", "node/drop_database.cc",
}


def main() -> None:
    section = (ROOT / "vfs/README.md").read_text().partition("## Where data is destroyed")[2]
    listed = set(re.findall(r"`extension/([\w/]+\.cc?)`", section))

    module = ROOT / "extension"
    sources = (path for path in module.rglob("*") if path.suffix in (".c", ".cc"))
    found = {str(path.relative_to(module)) for path in sources if CALL.search(re.sub(r"//.*", "", path.read_text()))}

    errors = [f"extension/{name} may destroy data; add a row to vfs/README.md, or exempt it in {__file__}" for name in sorted(found - listed - EXEMPT)]
    errors += [f"extension/{name} needs no exemption; update {__file__}" for name in sorted(EXEMPT - found)]
    print("\n".join(errors) or "all places in extension that destroy data are listed")
    sys.exit(bool(errors))


if __name__ == "__main__":
    main()
