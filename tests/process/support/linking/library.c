/* A library with one function, NAME, which returns VALUE. */
#include <stdio.h>
#include <unistd.h>

int dependency(void);

int NAME(void) {
  return VALUE;
}
