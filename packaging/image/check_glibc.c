/* Exits with 0 if the image's own C library can run the commands and their copy of SQLite. start.c runs it.

   Most unsuitable images fail before main(), because this program needs the same libraries and versions as those files. */
#include <unistd.h>

int main(void) {
  /* Layers that imitate glibc on musl do not replace confstr(). */
  return confstr(_CS_GNU_LIBC_VERSION, NULL, 0) == 0;
}
