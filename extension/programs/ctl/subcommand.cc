#include "extension/programs/ctl/subcommand.h"

#include <iostream>
#include <limits>

#include "codec/base/text/quoting.h"
#include "codec/base/text/utf8.h"
#include "codec/options/settings.h"
#include "extension/programs/ctl/setup/record/setup_options.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

using Node = Subcommand::Node;

constexpr Subcommand kSubcommands[] = {
    {.name = "setup",
     .arguments = "[SERVICE [UNIT...]]",
     .summary = "replicate the database of a systemd service",
     .details =
         "Run it as root on the machine that has the data. It creates a cluster key, and writes a unit for the node and a\n"
         "drop-in that runs the service's commands under dqlite-run. It shows these files, and asks first.\n\n"
         "It then prints a token with the key and the options. On each other machine, run 'dqlite-ctl setup --token'.\n"
         "A database that the service has created there is renamed to NAME.orig. The service starts when all machines\n"
         "are set up. Its ExecStartPre= commands, such as migrations, run on one machine at a time. At the end, the\n"
         "command checks that the service works. Each UNIT is a worker or a timer's job that uses the same database.\n\n"
         "--single requires --files DIR or --files off, and --files DIR requires --forward PORT:PROGRAM_PORT or\n"
         "--forward off. If a choice is missing, the command asks, or fails with --yes or without a terminal.\n\n"
         "Most options of dqlite-run apply. With --tls PATH, no key is created, and you provide that path on each machine.\n\n"
         "Repeat the command on each machine to add or change options; the others stay. With only SERVICE, it adapts to\n"
         "a changed unit. If the service's ExecStart= has dqlite-run, its node is taken over.",
     .more_details = machine_options_help,
     .example =
         "wiki.service --database /var/lib/wiki/wiki.db --join 10.0.0.1,10.0.0.2,10.0.0.3 \\\n    --single --files /var/lib/wiki --forward 8080:8000",
     .own_options =
         "  --database FILE           the service's database, or a directory of databases\n"
         "  --join HOST[:PORT],...    all machines, including this one; the default port is 9001\n"
         "  --single                  run the service on one machine at a time\n"
         "  --forward PORT:PROGRAM_PORT\n"
         "                            with --single, accept the service's connections on every machine\n"
         "  --health-check PORT|URL   with --single, move or restart the service if it does not answer there\n"
         "  --forward off             with --files DIR, let no response wait for the files\n"
         "  --files DIR               with --single, replicate the ordinary files in this directory too\n"
         "  --files off               with --single, replicate only the database; a failover loses other files\n"
         "  --accept-loss PATH        let other machines start without the changes of PATH that cannot be stored;\n"
         "                            without --single, let each machine have its own copy of the database PATH\n"
         "  --paged                   store the database page by page with those files; implied for a static or pure Go\n"
         "                            program, unless a script starts it\n"
         "  --node-directory DIR      the place for the node of such a program; /var/lib/dqlite/NAME by default\n"
         "  --keep-journal            do not switch the database of such a program to WAL mode\n"
         "  --archive LOCATION        also copy the transactions to a directory or a bucket\n"
         "  --restore required        after the loss of all machines, begin with the data of that archive\n"
         "  --timeout TIME            how long the service's writes wait for the cluster, such as 30s\n"
         "  --unset OPTION            remove an option, such as single; may be repeated\n"
         "  --compare                 only warn if the service's unit has changed; the drop-in runs this at each start\n"
         "  --follow-node             only stop or start the service with its node; a unit of the setup runs this\n"
         "  --print-token             print the secret token again, to add or replace a machine\n"
         "  --json                    print the token as JSON\n"
         "  --token                   read the first machine's token from the terminal or from standard input\n"
         "  --undo                    leave the cluster, and return to plain SQLite with all committed data\n"
         "  --yes                     do not ask for confirmation\n"},
    {.name = "run",
     .arguments = "[OPTION...] -- TOOL [ARGUMENT...]",
     .summary = "run a command-line tool of the service on its data",
     .details =
         "The tool runs as the service's user, with the service's options of dqlite-run, and with your variables, working\n"
         "directory and terminal. The service is that of this machine's setup, of DQLITE_DATABASE, or of the running dqlite-run,\n"
         "as in a container. The exit status is the tool's. A tool whose SQLite cannot be reached is refused, unless the\n"
         "database is stored page by page.\n\n"
         "If the service has --files DIR, the tool runs only on the active machine. While no machine holds the lock, it takes\n"
         "the lock itself, and the service waits. The exit status is then 0 only when the tool's changes are replicated. If the\n"
         "program moves or the lock is lost, the tool gets SIGTERM, and the exit status is 1.",
     .example = "-- sqlite3 /var/lib/app/app.db",
     .own_options =
         "  --service NAME            the service, if several are set up on this machine\n"
         "  --database FILE           the database, if no setup or dqlite-run names it (DQLITE_DATABASE)\n"
         "  --node-directory DIR      the value of that option of dqlite-run, if it has one (DQLITE_NODE_DIRECTORY)\n"
         "  --if-active               do nothing and succeed unless the program of --single runs here, as for a cron job\n"
         "  --as-root                 run the tool as root, as for a package's upgrade\n"},
    {.name = "status",
     .arguments = "",
     .summary = "show the members and their problems",
     .details =
         "Works without a leader or a majority. LAG is the number of committed Raft log entries that a member\n"
         "lacks. The exit status is 0 if every voter and standby is ready, even with warnings, and otherwise 1.\n"
         "It is also 1 if the network drops large packets on the way to a voter, or if a problem with --files\n"
         "makes COMMITs fail or keeps the program from starting.\n"
         "It is 1 for two members of which one votes, until --voters says whether that is wanted.\n"
         "It is 1 if the archive fails or is five minutes behind, or ten seconds behind with a store that has not worked yet.\n"
         "A member that runs but cannot report, because it accepts no clients, counts as ready.\n"
         "The locks of dqlite-run --single follow the members. The exit status is 1 if a program fails its checks, or\n"
         "if a service has not served on any machine for 45 s and was not stopped. The line\n"
         "'failover:' says whether the cluster would survive the loss of the active machine, and does not affect it.\n"
         "The line 'feature level' appears once the cluster uses a feature that prevents a downgrade to some versions.\n"
         "A note names the members whose reads may be stale, because of their role.\n"
         "After 'dqlite-ctl setup', the service on this machine is checked too, and the exit status is 1 if it is down.",
     .example = "--node 10.0.0.1:9001 --tls /etc/dqlite/notes.key",
     .run = show_status},
    {.name = "wait",
     .arguments = "",
     .options = {"service"},
     .summary = "wait until the node is ready to read and write, or until a service serves",
     .details =
         "The node need not be running yet. Fails after --timeout, which is 60s by default, and then says what is wrong.\n\n"
         "With --service, it also waits until a program under dqlite-run --single serves, on whichever machine. NAME is that of\n"
         "its lock. Without NAME, the cluster must have a service, and all of its services must serve.",
     .example = "--database /var/lib/app/app.db --timeout 2min",
     .run = wait_until_ready},
    {.name = "transfer",
     .arguments = "[MEMBER]",
     .most_arguments = 1,
     .summary = "transfer leadership to another member",
     .details =
         "MEMBER is an id or an address. Without it, the healthy voter with the lowest weight becomes the leader.\n"
         "If the leader is the only voter, its vote moves too.",
     .example = "10.0.0.2:9001 --database /var/lib/app/app.db",
     .run = transfer_leadership},
    {.name = "switchover",
     .arguments = "[MEMBER]",
     .most_arguments = 1,
     .options = {"single", "force"},
     .summary = "move a program under dqlite-run --single to another machine",
     .details =
         "The program gets SIGTERM, and starts on MEMBER when it has exited. MEMBER is an id or an address. Without it,\n"
         "the first waiting launcher takes over. The switchover is refused if no launcher waits there.\n"
         "The program is killed after the --stop-timeout of its launcher, or at once with --force.\n\n"
         "Waits until the program has started, and has passed any --health-check, for 60s by default. Warns if it opens no\n"
         "port of --forward within two seconds. With --node, the leader's own timeout applies to the start\n"
         "instead, and the answer can be lost if leadership follows the program. After a timeout, a lost answer or\n"
         "Ctrl-C the switchover continues, and 'dqlite-ctl status' shows its outcome.",
     .example = "10.0.0.2:9001 --single scheduler --database /var/lib/app/app.db",
     .run = switch_over},
    {.name = "forget",
     .arguments = "",
     .options = {"single"},
     .summary = "retire a service of dqlite-run --single that has no launchers any more",
     .details =
         "The cluster remembers a service after its launchers have gone, so that 'status' can say that it is stopped or\n"
         "failing. This command ends that. It deletes no data, and the next launcher makes the service known again.\n"
         "--single NAME is required if there are several services.",
     .example = "--single scheduler --database /var/lib/app/app.db",
     .run = forget_service},
    {.name = "remove",
     .arguments = "MEMBER",
     .least_arguments = 1,
     .most_arguments = 1,
     .summary = "remove a member, running or not, from the cluster",
     .details =
         "MEMBER is an id or an address. It can rejoin only with an empty directory. Asks for confirmation.",
     .example = "10.0.0.2:9001 --database /var/lib/app/app.db",
     .run = remove_member},
    {.name = "role",
     .arguments = "MEMBER voter|standby|spare",
     .least_arguments = 2,
     .most_arguments = 2,
     .summary = "change the role of a member",
     .details =
         "A voter receives the data and votes. A standby only receives the data. A spare does neither.",
     .example = "10.0.0.4:9001 standby --database /var/lib/app/app.db",
     .run = set_role},
    {.name = "found",
     .arguments = "",
     .node = Node::kLocal,
     .summary = "create a new cluster without waiting for missing machines",
     .details =
         "First make sure that no missing machine has data, because it would continue as a second cluster.\n"
         "If the machines have different files of one name, those of this machine are used.\n"
         "Asks for confirmation.",
     .example = "--database /var/lib/app/app.db",
     .run = found_cluster},
    {.name = "recover",
     .arguments = "",
     .node = Node::kLocalOrOwn,
     .summary = "make this node a new cluster after a majority is permanently lost",
     .details =
         "Shows what would be kept and what may be lost, and asks for confirmation. Stop the application here first.\n"
         "Keep other surviving machines running: the command refuses if one of them has newer data.\n"
         "The other machines can rejoin only with empty directories. The command starts the node\n"
         "if it is not running. Without --timeout, the node's own timeout applies.",
     .example = "--database /var/lib/app/app.db",
     .run = recover_cluster},
    {.name = "databases",
     .arguments = "",
     .summary = "list the databases with their sizes and problems",
     .details =
         "Shows them as this node has them, or with --node as the leader has. The exit status is 0 if every state\n"
         "is ok, and otherwise 1. Scripts should use --json, because a name may contain spaces.",
     .example = "--database /var/lib/app",
     .run = list_databases},
    {.name = "files",
     .arguments =
         "[list [PATH] | extract DIRECTORY [PATH] | choose [PATH...] | deleted | unprotected |\n    accept-loss PATH... | aside [PATH...] | clear-aside [PATH...]]",
     .most_arguments = std::numeric_limits<size_t>::max(),
     .options = {"single", "backup", "archive", "at", "force", "allow_stale"},
     .summary = "list or extract the files of dqlite-run --files",
     .details =
         "  list (the default)        show the stored files, or those below PATH\n"
         "  extract                   write them to the new DIRECTORY; needs a majority or --allow-stale; needs --force\n"
         "                            if a machine has changes of them that could not be stored\n"
         "  choose PATH...            publish what has changed on this machine below PATH, which may be in files-aside,\n"
         "                            and restart the program here; asks for confirmation; needs --force if the cluster\n"
         "                            has changed such a file since, if a crash may have damaged it, or if its replaced\n"
         "                            version cannot be kept; deletions count only while the service is stopped here\n"
         "  choose                    let the cluster store this machine's files, if it has none yet or has other --files\n"
         "                            options; asks for confirmation; needs --force if another machine has changes that\n"
         "                            could not be stored\n"
         "  deleted                   show the deleted files that this machine keeps for a day\n"
         "  aside                     show the files that this machine has moved aside, or those that are kept below PATH\n"
         "  clear-aside               delete those files, of which there may be no other copies; asks for confirmation\n"
         "  unprotected               show this machine's paths that are not protected, with cause and remedy\n"
         "  accept-loss               let other machines start the program without the changes of PATH that cannot be\n"
         "                            stored; asks for confirmation\n\n"
         "Stored files come from the cluster, with --backup from a backup, and with --at from a past moment of the archive.\n"
         "With --node or --at, all of them are first copied to TMPDIR or /var/tmp. A database that is stored page by page is\n"
         "extracted as a plain SQLite file.",
     .example = "extract /tmp/recovered uploads --at 1h --database /var/lib/app",
     .run = run_files},
    {.name = "import",
     .arguments = "[NAME]",
     .most_arguments = 1,
     .node = Node::kLocal,
     .summary = "replicate the existing SQLite files in the node's directory",
     .details =
         "Imports the file NAME, or all files that the node's --database and --subdirectories select, except copies\n"
         "such as app.db.bak and files that the program has opened with vfs=unix. A corrupt or busy file is named and\n"
         "left unchanged, and the exit status is then 1. After an interruption, run the command again.",
     .example = "--database /var/lib/app",
     .run = import_files},
    {.name = "checkpoint",
     .arguments = "",
     .summary = "write all committed transactions to the database files",
     .details =
         "Returns when this node has finished, or with --node when the leader has. The other members follow.",
     .example = "--database /var/lib/app/app.db",
     .run = checkpoint},
    {.name = "backup",
     .arguments = "FILE | --all DIRECTORY",
     .least_arguments = 1,
     .most_arguments = 1,
     .options = {"all", "allow_stale"},
     .summary = "copy one database, or all at one position, to plain SQLite files",
     .details =
         "Reads and writes continue meanwhile. FILE must not exist. After a failure or Ctrl-C no file is left.\n"
         "The copy has all transactions that were committed before. Without a majority the command fails, unless\n"
         "--allow-stale accepts the data that the node has.\n\n"
         "If FILE is -, the database goes to standard output and the result to standard error. The copy is first made\n"
         "in TMPDIR or /var/tmp, which must have room for it, or in dqlite-node if no such directory is writable.\n\n"
         "With --all it copies every database to the new DIRECTORY, as of one position of the Raft log, and prints\n"
         "that position. It fails if any database is unavailable. --all does not work with --node.",
     .example = "/backup/app.db --database /var/lib/app/app.db",
     .run = back_up},
    {.name = "restore",
     .arguments = "FILE | --at MOMENT --to FILE",
     .most_arguments = 1,
     .node = Node::kLocal,
     .options = {"archive", "at", "to", "allow_stale"},
     .summary = "replace a database with a file, or write a past state from the archive to a file",
     .details =
         "Checks FILE, asks for confirmation, and copies it in one transaction. A dropped database is created again.\n"
         "FILE is a backup, or a file that the node has kept: dqlite-node/dropped/*, *.aside-N or *.changed-N.\n"
         "A stopped node is started for the restore, which needs a majority of the voters.\n"
         "After Ctrl-C the database is unchanged, unless the commit had begun.\n\n"
         "With --at it changes no database, but writes the state at MOMENT to the new file of --to. MOMENT is latest,\n"
         "a position, an age such as 10m, or a time such as '2026-12-26 14:02', which is UTC unless it has an offset.\n"
         "If the node cannot archive its newest transactions, a state that might lack them needs --allow-stale.\n"
         "On a machine without the node's directory, give a database in a subdirectory by its relative name.",
     .example = "/backup/app.db --database /var/lib/app/app.db",
     .run = restore},
    {.name = "history",
     .arguments = "",
     .node = Node::kArchive,
     .options = {"archive", "since", "until", "most", "limit", "table"},
     .summary = "show how many rows each archived transaction changed",
     .details =
         "BEFORE is the position that 'restore --at' takes for the state before a transaction. Times are UTC.",
     .example = "--since 1h --most deleted --database /var/lib/app/app.db",
     .run = show_history},
    {.name = "archive",
     .arguments = "[check|list|base|prune|choose] [CLUSTER]",
     .most_arguments = 2,
     .node = Node::kArchive,
     .options = {"archive"},
     .summary = "show and check what can be restored from the archive, or maintain it",
     .details =
         "  check (the default)       list, and read all that a restore needs; the exit status is 0 only if the newest\n"
         "                            transactions can be restored and the last drill had no problem\n"
         "  list                      only show what can be restored; times are UTC\n"
         "  base                      write a base now; needs the node\n"
         "  prune                     delete now what has expired by keep=\n"
         "  prune CLUSTER             delete a history that never expires; asks for confirmation\n"
         "  choose                    end a fork: make the node's cluster the latest, and abandon the others",
     .example = "--archive /etc/dqlite/archive.conf",
     .run = run_archive},
    {.name = "drop",
     .arguments = "NAME",
     .least_arguments = 1,
     .most_arguments = 1,
     .summary = "delete a database on all members",
     .details =
         "Asks for confirmation, and deletes the database NAME with its files. The name can be used again at once.",
     .example = "tenant.db --database /var/lib/app",
     .run = drop_database},
    {.name = "verify",
     .arguments = "",
     .summary = "check every member's copy of every database for corruption",
     .details =
         "Each member reads all of its pages. The exit status is 0 if every result is ok, and otherwise 1.",
     .example = "--database /var/lib/app/app.db",
     .run = verify},
    {.name = "key",
     .arguments = "FILE [--client NAME [--read-only]]",
     .least_arguments = 1,
     .most_arguments = 1,
     .node = Node::kOptional,
     .options = {"client", "read_only"},
     .summary = "create a cluster key, or a key for a client",
     .details =
         "FILE must not exist. A cluster key needs no node. A client key is signed with the key of the node that\n"
         "--database names; with --read-only the client cannot write.\n\n"
         "With - for FILE, a cluster key is printed as one line, which DQLITE_TLS may contain instead of a path.",
     .example = "report.pem --client report --read-only --database /var/lib/app/app.db",
     .run = create_key},
    {.name = "sql",
     .arguments = "[STATEMENT]",
     .most_arguments = 1,
     .options = {"read"},
     .summary = "run SQL and print the result",
     .details =
         "At a terminal and without STATEMENT, this is a shell; enter .help there. Ctrl-C cancels a statement, and\n"
         "Ctrl-D exits and rolls back an open transaction. A write transaction blocks the other writers. With --node,\n"
         "the leader rolls a transaction back if it is idle for 10s (the node's idle=). No history file is kept.\n"
         "After an error, input that is already waiting is not run, and its transaction is rolled back. After an error\n"
         "in a typed statement, enter COMMIT twice to commit. The exit status is 1 if the last statement failed or was\n"
         "not run, or if an unfinished script or a transaction that had an error is rolled back.\n\n"
         "Otherwise it runs STATEMENT, or standard input if that is missing or -. The statements run on one connection,\n"
         "with --node on the leader, until one fails. A transaction that is left open is rolled back. Only the first\n"
         "database of a cluster can be created in this way.\n\n"
         "A read sees every transaction whose COMMIT has returned on any member, so it fails without a majority.\n"
         "--read local reads this machine's copy instead, which may be out of date. --read does not work with --node.\n\n"
         "Foreign keys are enforced, except in DROP TABLE and RENAME TO, which change no rows of other tables.\n"
         "PRAGMA foreign_keys = OFF, or ON outside a transaction, overrides this for all later statements.\n\n"
         "NULL is printed as -, and in the shell as NULL. A blob, or a text that contains NUL, is printed in hexadecimal.\n"
         "--json prints one array for each statement that returns rows, or [] if none does. A large result is printed as it\n"
         "arrives, so check the exit status. Standard input is read to its end first. A statement may have up to 100 MB,\n"
         "or 64 MB with --node, and a script up to a third of the machine's memory.\n\n"
         "With --node, ATTACH, VACUUM INTO and the functions that write files do not work, a client key cannot use\n"
         "PRAGMA writable_schema, and an integer in a column of the type BOOLEAN is printed as 0 or 1.",
     .example = "'SELECT count(*) FROM orders' --database /var/lib/app/app.db",
     .run = run_sql},
};

}  // namespace

std::span<const Subcommand> subcommands() {
  return kSubcommands;
}

Result<std::string> new_file_path(const std::string& typed, const std::string& what,
                                  const std::string& example) {
  const std::filesystem::path path = codec::with_home(typed);
  const std::string refusal = "cannot write " + what + " to ";
  if (typed == "-")
    return Status(Code::kRefused, refusal + "standard output; name a new file, such as " + example);
  if (typed.starts_with("file:"))
    return Status(Code::kRefused,
                  refusal + typed + ": it is a URI; give the path of a new file, such as " + example);
  if (std::error_code ignored; path.has_filename() && !std::filesystem::is_directory(path, ignored))
    return path.string();
  return Status(Code::kRefused, refusal + typed + ": it is a directory; name a new file, such as " +
                                    base::shell_word((path / example).string()));
}

void Invocation::report(const Table& result, const std::string& sentence) const {
  std::cout << (wants_json() ? json_object(result, 0) : one_line(sentence)) << "\n";
}

void Invocation::list(const Table& result, const Table& shown, const std::string& warnings) const {
  std::cout << (wants_json() ? json_array(result) + "\n" : aligned_text(shown) + warnings);
}

Status Invocation::confirm(const std::string& question) const {
  return ctl::confirm(line.flags.contains("yes"), question);
}

Status confirm(bool is_confirmed, const std::string& question) {
  DQLITE_TRY(check_not_stopped());
  if (is_confirmed) return Status::ok();
  if (!can_ask())
    return {Code::kInvalid, "confirmation required: standard input is not a terminal; add --yes to proceed"};

  std::cerr << one_line(question) << " [y/N] ";
  const Result<std::string> typed = read_input_line();
  if (!typed || !typed->ends_with('\n')) std::cerr << "\n";

  const std::string answer = typed ? codec::lower_case(codec::clean_value(*typed)) : "";
  if (stop_signal() == 0 && (answer == "y" || answer == "yes")) return Status::ok();
  return {Code::kRefused, "not confirmed; the command was cancelled"};
}

}  // namespace dqlite::ctl
