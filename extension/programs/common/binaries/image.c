#include "extension/programs/common/binaries/image.h"

#include <string.h>

static const struct Segment* segment_at(const struct Image* image, uint64_t address, uint64_t size) {
  for (int i = 0; i < image->segment_count; i++) {
    const struct Segment* segment = &image->segments[i];
    if (size <= segment->size && address - segment->address <= segment->size - size) return segment;
  }
  return nullptr;
}

const unsigned char* bytes_at(const struct Image* image, uint64_t address, uint64_t size) {
  const struct Segment* segment = segment_at(image, address, size);
  return segment ? segment->bytes + (address - segment->address) : nullptr;
}

uint64_t pointer_at(const struct Image* image, uint64_t address) {
  uint64_t pointer = 0;
  const unsigned char* bytes = bytes_at(image, address, sizeof pointer);
  if (bytes) memcpy(&pointer, bytes, sizeof pointer);
  return pointer;
}

int is_code_at(const struct Image* image, uint64_t address) {
  const struct Segment* segment = address != 0 ? segment_at(image, address, 1) : nullptr;
  return segment && segment->is_code;
}

int is_text_at(const struct Image* image, uint64_t address, const char* text) {
  const unsigned char* bytes = bytes_at(image, address, strlen(text) + 1);
  return bytes && memcmp(bytes, text, strlen(text) + 1) == 0;
}

static int segments_contain(const struct Image* image, int is_code, const char* text) {
  for (int i = 0; i < image->segment_count; i++) {
    const struct Segment* segment = &image->segments[i];
    if (segment->is_code == is_code && memmem(segment->bytes, segment->size, text, strlen(text))) return 1;
  }
  return 0;
}

/* Code is searched last, because it is large, and only some linkers put constants into its segment. */
int contains_text(const struct Image* image, const char* text) {
  return segments_contain(image, 0, text) || segments_contain(image, 1, text);
}
