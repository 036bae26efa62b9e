/* Prints the nanoseconds that it takes to open and close a file: the fastest of many batches, so that other processes matter little.

     opens open|fopen PATH */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { kBatches = 200, kOpensInBatch = 500 };

static double now_ns(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (double)now.tv_sec * 1e9 + (double)now.tv_nsec;
}

static int open_and_close(int is_stream, const char* path) {
  if (!is_stream) return close(open(path, O_RDONLY | O_CLOEXEC)) == 0;

  FILE* stream = fopen(path, "r");
  return stream && fclose(stream) == 0;
}

int main(int count, char** words) {
  if (count != 3) return 2;

  const int is_stream = strcmp(words[1], "fopen") == 0;
  double fastest = 0;
  for (int batch = 0; batch < kBatches; batch++) {
    const double began = now_ns();
    for (int i = 0; i < kOpensInBatch; i++) {
      if (!open_and_close(is_stream, words[2])) return 1;
    }
    const double each = (now_ns() - began) / kOpensInBatch;
    if (batch == 0 || each < fastest) fastest = each;
  }
  printf("%f\n", fastest);
  return 0;
}
