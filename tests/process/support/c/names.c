/* Preloaded into a process to give names several addresses. The environment variable HOSTS names a file with one line
 * for each name: the name, then its addresses in the order in which they are returned. Other names, and all without
 * ".test", are resolved by the system. A name without addresses fails, as if its server were down. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>

typedef int (*lookup)(const char*, const char*, const struct addrinfo*, struct addrinfo**);

int getaddrinfo(const char* name, const char* service, const struct addrinfo* hints, struct addrinfo** result) {
  lookup real = (lookup)dlsym(RTLD_NEXT, "getaddrinfo");
  FILE* hosts = name != NULL && strstr(name, ".test") != NULL ? fopen(getenv("HOSTS"), "re") : NULL;
  /* As in glibc's resolver. A newer glibc's exit() waits for the lock of a stream that is being read. */
  if (hosts != NULL) __fsetlocking(hosts, FSETLOCKING_BYCALLER);
  char line[500];
  int is_listed = 0;
  *result = NULL;
  while (hosts != NULL && fgets(line, sizeof(line), hosts) != NULL) {
    char* rest = NULL;
    const char* word = strtok_r(line, " \n", &rest);
    if (word == NULL || strcmp(word, name) != 0) continue;
    is_listed = 1;
    struct addrinfo** end = result;
    while ((word = strtok_r(NULL, " \n", &rest)) != NULL && real(word, service, hints, end) == 0) end = &(*end)->ai_next;
  }
  if (hosts != NULL) fclose(hosts);
  if (is_listed && *result == NULL) return EAI_AGAIN;
  return *result != NULL ? 0 : real(name, service, hints, result);
}
