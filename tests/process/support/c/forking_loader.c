/* Forks children that load a library, while another thread keeps reopening one. Fails if a child hangs. */
#include <dlfcn.h>
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

enum { kChildren = 40, kTimeoutSeconds = 60 };

static void* reopen(void* name) {
  while (dlopen(name, RTLD_NOW)) {
  }
  return NULL;
}

int main(void) {
  pthread_t thread;
  if (!dlopen("libm.so.6", RTLD_NOW) || !dlopen("libcrypto.so.3", RTLD_NOW)) return 1;
  pthread_create(&thread, NULL, reopen, "libm.so.6");
  for (int i = 0; i < kChildren; i++) {
    if (fork() == 0) {
      alarm(kTimeoutSeconds);
      _exit(!dlopen("libsqlite3.so.0", RTLD_NOW));
    }
    int status = 0;
    if (wait(&status) < 0 || status != 0) return 1;
  }
  _exit(0);
}
