/* A library of the commands that use the private glibc. It restores LD_PRELOAD before main(), while there is only one thread. */
#include <stdlib.h>

#include "hidden_preload.h"

__attribute__((constructor)) static void restore_preload(void) {
  const char* hidden = getenv(HIDDEN_PRELOAD);
  if (!hidden) return;

  if (setenv("LD_PRELOAD", hidden, 1) != 0) abort();
  unsetenv(HIDDEN_PRELOAD);
}
