/* Finds the file that a command runs.

   These functions allocate nothing and take no lock, so they can be called between vfork() and exec(). Each `file` has
   room for PATH_MAX bytes. */
#ifndef DQLITE_LAUNCHER_PROGRAM_FILE_H
#define DQLITE_LAUNCHER_PROGRAM_FILE_H

/* A command without a slash is searched in PATH, as by execvp(), or in the working directory, as by execve(). */
enum Lookup { kInPath, kAsGiven };
/* `#!/usr/bin/env python3` runs env, which then runs python3. */
enum Interpreter { kEnvItself, kProgramOfEnv };

/* Returns 0 if the command names no executable file. */
int find_command(const char* command, enum Lookup lookup, char* file);
/* Replaces the path of a script by that of its interpreter. Returns 0 if the interpreter is missing. */
int follow_interpreters(char* file, enum Interpreter wanted);
/* Returns 1 if the file runs as another user or group, or with capabilities. The dynamic linker then preloads nothing. */
int is_privileged(const char* file);

#endif
