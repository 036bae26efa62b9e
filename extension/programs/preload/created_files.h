/* Remembers the files that this process has created most recently, so that the extension lets it change a database that it has just
   copied or unpacked (vfs/sqlite/diverging_files.h). A forked child has created none of them.

   Part of dqlite-preload.so; any thread, also in a signal handler. */
#ifndef DQLITE_LAUNCHER_CREATED_FILES_H
#define DQLITE_LAUNCHER_CREATED_FILES_H

/* Called after an open that may have created or emptied the file. Keeps errno. */
void maybe_note_creation(const char* path, int descriptor);

#endif
