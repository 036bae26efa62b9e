/* Examines the first character of a text, whose `size` must be at least 1. Any thread.
 *
 * This is also C, for dqlite-preload.so. C++ code uses utf8.h. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Returns the length of the character, or 0 if it is not UTF-8 (RFC 3629). */
static inline size_t utf8_character_length(const char* text, size_t size) {
  const uint8_t first = text[0];
  if (first < 0x80) return 1;

  size_t length = 0;
  while (((first << length) & 0x80) != 0) length++;
  if (length < 2 || length > 4 || length > size) return 0;

  uint32_t code = first & (0x7fU >> length);
  for (size_t i = 1; i < length; i++) {
    const uint8_t next = text[i];
    if ((next & 0xc0) != 0x80) return 0;
    code = code << 6 | (next & 0x3f);
  }

  const uint32_t lowest[] = {0, 0, 0x80, 0x800, 0x10000};
  const bool is_surrogate = code >= 0xd800 && code < 0xe000;
  return code >= lowest[length] && code <= 0x10ffff && !is_surrogate ? length : 0;
}

/* Returns the length of the character, or 0 if it is a control character or not UTF-8. */
static inline size_t printable_character_length(const char* text, size_t size) {
  const size_t length = utf8_character_length(text, size);
  if (length == 0) return 0;

  const uint8_t first = text[0];
  const uint8_t last = text[length - 1];
  const bool is_control = first < 0x20 || first == 0x7f || (first == 0xc2 && last < 0xa0);
  return is_control ? 0 : length;
}

/* Returns the text that a line shows for an unprintable byte. */
static inline const char* substitute_for_byte(char byte) {
  if (byte == '\n') return "\\n";
  if (byte == '\r') return "\\r";
  if (byte == '\t') return "\\t";
  return "\xef\xbf\xbd";
}
