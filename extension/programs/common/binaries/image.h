/* A read-only view of a program or library, as the dynamic linker has mapped and relocated it, or would.

   The preloaded library makes images of loaded files, and dqlite-run of files on disk. Every access is checked against
   the segments, so a wrong address yields null instead of a crash. Any thread. */
#ifndef DQLITE_LAUNCHER_IMAGE_H
#define DQLITE_LAUNCHER_IMAGE_H

#include <elf.h>
#include <stddef.h>
#include <stdint.h>

enum { kMostSegments = 16 };

#if defined(__x86_64__)
enum { kOwnMachine = EM_X86_64 };
#elif defined(__aarch64__)
enum { kOwnMachine = EM_AARCH64 };
#else
enum { kOwnMachine = EM_NONE };
#endif

struct Segment {
  uint64_t address; /* as pointers in the image refer to it */
  uint64_t size;
  const unsigned char* bytes;
  int is_code;
  int is_writable;
};

struct Image {
  int machine; /* EM_X86_64 or EM_AARCH64; nothing is found in the code of any other */
  int is_position_independent;
  int segment_count;
  struct Segment segments[kMostSegments];
};

/* Returns null unless one segment contains all `size` bytes at `address`. */
const unsigned char* bytes_at(const struct Image* image, uint64_t address, uint64_t size);
/* Returns 0 if the pointer lies outside the image. */
uint64_t pointer_at(const struct Image* image, uint64_t address);
int is_code_at(const struct Image* image, uint64_t address);
int is_text_at(const struct Image* image, uint64_t address, const char* text);
/* Reads the whole image if it lacks the text, which takes about 20 ms for 100 MB. */
int contains_text(const struct Image* image, const char* text);

#endif
