/* The program and the libraries that this process has loaded. Part of dqlite-preload.so; any thread. */
#ifndef DQLITE_LAUNCHER_LOADED_FILES_H
#define DQLITE_LAUNCHER_LOADED_FILES_H

#include <limits.h>

#include "extension/programs/common/binaries/image.h"

struct LoadedFile {
  char path[PATH_MAX]; /* empty for the program itself */
  struct Image image;
};

/* Finds the file that contains `address`. Returns 0 if there is none. */
int find_loaded_file(const void* address, struct LoadedFile* file);
/* Calls `visit` for the file with the handle `first`, and for all that were loaded after it, which include its new
   dependencies; for all files if `first` is null. `visit` must not call the dynamic linker. */
void visit_loaded_files(void* first, void (*visit)(const struct Image* image));
/* Copies the path of the file that was loaded `number` files after the one with the handle `first`, in any namespace.
   `path` has room for PATH_MAX bytes. Returns 0 if there is no such file. */
int path_of_later_file(void* first, int number, char* path);
/* Returns a handle for dlsym(), or null. The file then stays loaded until the process exits. */
void* handle_of(const struct LoadedFile* file);
/* Returns the handle of the library that contains `address`; null if that is the program itself, or there is none. */
void* library_at(const void* address);
/* Returns what the first loaded library defines as `name`, unless that is `except`; null if none does. */
void* find_in_libraries(const char* name, const void* except);
/* Returns 1 if dlopen(name) finds the same file whether this library calls it or the code at `caller`. */
int resolves_identically(const char* name, const void* caller);
/* Loads a copy of `library` that has its own variables, and writes the path under which dlopen() finds it. Returns 0 if the
   system does not allow that. */
int duplicate_library(const char* library, char* path, size_t size);

#endif
