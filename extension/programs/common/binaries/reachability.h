/* Decides from a program's or a library's file whether the preloaded library will reach its SQLite.

   dqlite-run asks before it starts a program, and the preloaded library before that program starts another one. These
   functions allocate nothing and take no lock, so they can be called between vfork() and exec(). */
#ifndef DQLITE_LAUNCHER_REACHABILITY_H
#define DQLITE_LAUNCHER_REACHABILITY_H

#include <limits.h>

/* As in extension/application_sqlite.h. */
enum { kOldestReachableSqlite = 3035000 };
enum { kExplanationBytes = 320 };

/* The comments say what dqlite-run does with such a program. */
enum Reach {
  kReachable,      /* also if the file contains no SQLite; the program is started */
  kUnknown,        /* the file cannot be examined; the program is started */
  kOtherProcessor, /* reachable on its own processor; the program is started with a warning */
  kUncertain,      /* the program is started with a warning */
  kPrivileged, /* the dynamic linker ignores the preloaded library for this user; the program is not started */
  kUnreachable, /* the program is not started */
};

struct Reachability {
  char file[PATH_MAX];                 /* a program or a library, not a script */
  char explanation[kExplanationBytes]; /* continues the file's path, and includes the remedy for a problem */
  enum Reach reach;
  int accepts_preload; /* 0 if the preloaded library would keep the program from starting */
};

/* The caller of these functions sets `file`, and they set the other fields.

   A static program without SQLite, such as tini or gosu, may start one of its `arguments`, which nothing else would
   examine. If that argument cannot be reached, it replaces `file`. `arguments` begin with the program's name, and may
   be null. Each file that is examined is opened and closed, which releases the caller's POSIX locks on it. */

void examine_program(struct Reachability* found, char* const* arguments);
/* Gives the same verdict, but also explains the limits of a reachable SQLite, for which it reads the whole file. */
void describe_program(struct Reachability* found, char* const* arguments);
/* Returns 1 if the start of a child deserves a warning; otherwise `found` has no meaning. Reads only the headers of a
   program into which the preloaded library will be loaded, because that library then refuses the database if necessary. */
int is_child_unreachable(struct Reachability* found, char* const* arguments);

#endif
