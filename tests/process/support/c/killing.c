/* Preloaded into a node's process. At the sync whose number is in SIGNAL_AT_SYNC, it sends the signal whose number is in
 * SIGNAL to the process. If SIGNAL_IN_THREAD is set, only syncs of the thread with that name count. */
#define _GNU_SOURCE
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

static atomic_int syncs;

/* Syncs nothing, because the page cache survives the process. */
int fsync(int descriptor) {
  (void)descriptor;
  const char* at = getenv("SIGNAL_AT_SYNC");
  const char* number = getenv("SIGNAL");
  const char* thread = getenv("SIGNAL_IN_THREAD");
  char name[16];
  if (thread != NULL && (prctl(PR_GET_NAME, name) != 0 || strcmp(name, thread) != 0)) return 0;
  if (at != NULL && number != NULL && ++syncs == atoi(at)) kill(getpid(), atoi(number));
  return 0;
}

int fdatasync(int descriptor) {
  return fsync(descriptor);
}
