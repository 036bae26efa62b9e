#include "extension/programs/common/binaries/sqlite_search.h"

#include <elf.h>
#include <stdio.h>
#include <string.h>

#include "extension/programs/common/binaries/sqlite_types.h"

/* --- what a trivial function returns, read from its machine code --- */

enum { kMostResults = 16 };

struct Results {
  int count;
  uint64_t values[kMostResults];
};

/* Enough for the prologue and epilogue of a function that was compiled without optimization, with a stack protector. */
enum { kX86Bytes = 48, kArmInstructions = 32 };

static void add_result(struct Results* results, uint64_t value) {
  if (results->count < kMostResults) results->values[results->count++] = value;
}

/* Returns 1 if the x86-64 instruction at `address` consists of `opcode` and a 32-bit operand. */
static int read_instruction(const struct Image* image, uint64_t address, const char* opcode, int32_t* operand) {
  const size_t length = strlen(opcode);
  const unsigned char* code = bytes_at(image, address, length + sizeof *operand);
  if (!code || memcmp(code, opcode, length) != 0) return 0;
  memcpy(operand, code + length, sizeof *operand);
  return 1;
}

/* Instructions vary in length, and prologues vary with the compiler's options. Instead of decoding them all, this
   tries every offset. */
static struct Results x86_results(const struct Image* image, uint64_t function) {
  struct Results results = {0};
  int32_t operand = 0;
  /* With control-flow integrity, a function's address is that of a jump to it. */
  if (read_instruction(image, function, "\xe9", &operand)) function += 5 + (int64_t)operand;
  for (uint64_t at = function; at - function < kX86Bytes; at++) {
    if (read_instruction(image, at, "\xb8", &operand) || read_instruction(image, at, "\x48\xc7\xc0", &operand)) {
      add_result(&results, (uint32_t)operand); /* mov $constant, %eax or %rax */
    } else if (read_instruction(image, at, "\x48\x8d\x05", &operand)) {
      add_result(&results, at + 7 + (int64_t)operand); /* lea offset(%rip), %rax */
    } else if (read_instruction(image, at, "\x48\x8b\x05", &operand)) {
      add_result(&results, pointer_at(image, at + 7 + (int64_t)operand)); /* mov offset(%rip), %rax */
    }
  }
  return results;
}

static uint64_t bits(uint32_t instruction, int lowest, int count) {
  return (instruction >> lowest) & ((UINT64_C(1) << count) - 1);
}

static uint64_t sign_extended(uint64_t value, int count) {
  const uint64_t sign = UINT64_C(1) << (count - 1);
  return (value ^ sign) - sign;
}

/* Executes the arm64 instructions that compilers use to build a constant or an address, and ignores all others. */
static void execute(const struct Image* image, uint64_t address, uint32_t instruction, uint64_t* registers) {
  uint64_t* target = &registers[bits(instruction, 0, 5)];
  const uint64_t source = registers[bits(instruction, 5, 5)];
  const uint64_t shift = 16 * bits(instruction, 21, 2);
  const uint64_t offset = sign_extended(bits(instruction, 5, 19) << 2 | bits(instruction, 29, 2), 21);
  if ((instruction & 0x7f800000) == 0x52800000) { /* movz */
    *target = bits(instruction, 5, 16) << shift;
  } else if ((instruction & 0x7f800000) == 0x72800000) { /* movk */
    *target = (*target & ~(UINT64_C(0xffff) << shift)) | bits(instruction, 5, 16) << shift;
  } else if ((instruction & 0x7fe0ffe0) == 0x2a0003e0) { /* mov from a register */
    *target = registers[bits(instruction, 16, 5)];
  } else if ((instruction & 0x9f000000) == 0x10000000) { /* adr */
    *target = address + offset;
  } else if ((instruction & 0x9f000000) == 0x90000000) { /* adrp */
    *target = (address & ~UINT64_C(0xfff)) + (offset << 12);
  } else if ((instruction & 0xff800000) == 0x91000000) { /* add with an immediate */
    *target = source + (bits(instruction, 10, 12) << (12 * bits(instruction, 22, 1)));
  } else if ((instruction & 0xffc00000) == 0xf9400000) { /* ldr with an unsigned offset */
    *target = pointer_at(image, source + 8 * bits(instruction, 10, 12));
  }
}

static struct Results arm_results(const struct Image* image, uint64_t function) {
  struct Results results = {0};
  uint64_t registers[32] = {0};
  uint64_t at = function;
  for (int i = 0; i < kArmInstructions; i++) {
    uint32_t instruction = 0;
    const unsigned char* code = bytes_at(image, at, sizeof instruction);
    if (!code) break;
    memcpy(&instruction, code, sizeof instruction);
    if ((instruction & 0xffff0000) == 0xd65f0000) { /* ret, retaa or retab */
      add_result(&results, registers[0]);
      break;
    }
    execute(image, at, instruction, registers);
    const int is_branch = (instruction & 0xfc000000) == 0x14000000;
    at += is_branch ? 4 * sign_extended(bits(instruction, 0, 26), 26) : sizeof instruction;
  }
  return results;
}

/* If the code at `function` only returns a constant or the address of a variable, that value is among the results.
   The results may also contain arbitrary values, so callers must confirm the one that they choose. */
static struct Results possible_results(const struct Image* image, uint64_t function) {
  if (image->machine == EM_X86_64) return x86_results(image, function);
  if (image->machine == EM_AARCH64) return arm_results(image, function);
  return (struct Results){0};
}

/* --- the table of routines --- */

#define SLOT(name) (offsetof(sqlite3_api_routines, name) / sizeof(void*))

/* SQLite only ever appends slots. These are the ones that every version since 3.8.7 has. */
enum { kSlots = SLOT(cancel_auto_extension) + 1 };

/* No build option removes these functions, and no linker can merge two of them. */
static const size_t kRequiredSlots[] = {
    SLOT(bind_text), SLOT(close),          SLOT(create_function), SLOT(errmsg),
    SLOT(exec),      SLOT(free),           SLOT(interruptx),       SLOT(last_insert_rowid),
    SLOT(libversion), SLOT(libversion_number), SLOT(malloc),      SLOT(mprintf),
    SLOT(open),      SLOT(step),           SLOT(prepare_v2),      SLOT(open_v2),
    SLOT(vfs_find),  SLOT(vfs_register),   SLOT(auto_extension),  SLOT(cancel_auto_extension),
};
enum { kRequiredCount = sizeof kRequiredSlots / sizeof *kRequiredSlots };

int contains_sqlite(const struct Image* image) {
  /* The text is assembled here so that dqlite's own files do not contain it. */
  const volatile char first = 'm';
  char text[] = "_alformed database schema (%s)";
  text[0] = first;
  return contains_text(image, text);
}

static uint64_t slot_of(const unsigned char* table, size_t slot) {
  uint64_t pointer = 0;
  memcpy(&pointer, table + slot * sizeof pointer, sizeof pointer);
  return pointer;
}

static int has_shape_of_table(const struct Image* image, const unsigned char* table) {
  /* This slot is null in every build and its successors never are, which rules out a table that is shifted. */
  if (slot_of(table, SLOT(global_recover)) != 0) return 0;
  for (int i = 0; i < kRequiredCount; i++) {
    const uint64_t function = slot_of(table, kRequiredSlots[i]);
    if (!is_code_at(image, function)) return 0;
    for (int earlier = 0; earlier < i; earlier++) {
      if (slot_of(table, kRequiredSlots[earlier]) == function) return 0;
    }
  }
  for (size_t slot = 0; slot < kSlots; slot++) {
    if (slot_of(table, slot) != 0 && !is_code_at(image, slot_of(table, slot))) return 0;
  }
  return 1;
}

static int is_text_of_version(const struct Image* image, uint64_t address, uint64_t version) {
  if (version / 1000000 != 3) return 0;
  char text[sizeof "3.999.999"];
  const int length = snprintf(text, sizeof text, "3.%d.%d", (int)(version / 1000 % 1000), (int)(version % 1000));
  const unsigned char* found = bytes_at(image, address, length + 1);
  /* Some old versions have a fourth number. */
  return found && memcmp(found, text, length) == 0 && (found[length] == 0 || found[length] == '.');
}

/* Returns 0 unless both functions return the same version. */
static int version_of(const struct Image* image, const unsigned char* table) {
  const struct Results numbers = possible_results(image, slot_of(table, SLOT(libversion_number)));
  const struct Results texts = possible_results(image, slot_of(table, SLOT(libversion)));
  for (int number = 0; number < numbers.count; number++) {
    for (int text = 0; text < texts.count; text++) {
      if (is_text_of_version(image, texts.values[text], numbers.values[number])) return (int)numbers.values[number];
    }
  }
  return 0;
}

static uint64_t distance(uint64_t one, uint64_t other) {
  return one < other ? other - one : one - other;
}

/* Returns the segments that can contain the table. Code makes up most of a large program, and is left out unless the
   linker has put SQLite's constants into the same segment. */
static struct Image segments_to_search(const struct Image* image) {
  struct Image data = {.machine = image->machine};
  for (int i = 0; i < image->segment_count; i++) {
    if (!image->segments[i].is_code) data.segments[data.segment_count++] = image->segments[i];
  }
  return contains_sqlite(&data) ? data : *image;
}

static struct Image writable_segments(const struct Image* image) {
  struct Image writable = {.machine = image->machine};
  for (int i = 0; i < image->segment_count; i++) {
    if (image->segments[i].is_writable) writable.segments[writable.segment_count++] = image->segments[i];
  }
  return writable;
}

/* `searched` has some of the segments of `image`. */
static struct RoutineTable closest_table(const struct Image* image, const struct Image* searched, uint64_t function) {
  struct RoutineTable best = {0};
  uint64_t best_distance = UINT64_MAX;
  for (int i = 0; i < searched->segment_count; i++) {
    const struct Segment* segment = &searched->segments[i];
    const uint64_t aligned = -segment->address % sizeof(void*);
    for (uint64_t offset = aligned; offset + kSlots * sizeof(void*) <= segment->size; offset += sizeof(void*)) {
      const unsigned char* table = segment->bytes + offset;
      const int version = has_shape_of_table(image, table) ? version_of(image, table) : 0;
      if (version == 0 || distance(slot_of(table, SLOT(vfs_register)), function) >= best_distance) continue;
      best = (struct RoutineTable){segment->address + offset, version};
      best_distance = distance(slot_of(table, SLOT(vfs_register)), function);
    }
  }
  return best;
}

/* The dynamic linker must relocate the tables of a position-independent file, so they are in its writable segments, which are
   small. Only a file with text relocations has them elsewhere. */
struct RoutineTable find_routine_table(const struct Image* image, uint64_t function) {
  if (image->is_position_independent) {
    const struct Image writable = writable_segments(image);
    const struct RoutineTable table = closest_table(image, &writable, function);
    if (table.address) return table;
  }

  const struct Image searched = segments_to_search(image);
  return closest_table(image, &searched, function);
}

/* --- the VFS "unix" --- */

/* As in every SQLite since 3.7.6. */
enum { kVfsVersion = 3, kLongestPath = 512 };

static int is_vfs_named(const struct Image* image, const unsigned char* bytes, const char* name) {
  sqlite3_vfs vfs;
  memcpy(&vfs, bytes, sizeof vfs);
  /* The last method is tested too, because another thread may still be relocating the file. */
  return vfs.iVersion == kVfsVersion && vfs.mxPathname == kLongestPath &&
         is_text_at(image, (uintptr_t)vfs.zName, name) && is_code_at(image, (uintptr_t)vfs.xOpen) &&
         is_code_at(image, (uintptr_t)vfs.xFullPathname) && is_code_at(image, (uintptr_t)vfs.xNextSystemCall);
}

uint64_t find_unix_vfs(const struct Image* image, uint64_t after) {
  for (int i = 0; i < image->segment_count; i++) {
    const struct Segment* segment = &image->segments[i];
    if (!segment->is_writable) continue;
    const uint64_t aligned = -segment->address % sizeof(void*);
    for (uint64_t offset = aligned; offset + 2 * sizeof(sqlite3_vfs) <= segment->size; offset += sizeof(void*)) {
      const unsigned char* bytes = segment->bytes + offset;
      int version = 0;
      memcpy(&version, bytes, sizeof version);
      if (version == kVfsVersion && segment->address + offset > after && is_vfs_named(image, bytes, "unix") &&
          is_vfs_named(image, bytes + sizeof(sqlite3_vfs), "unix-none"))
        return segment->address + offset;
    }
  }
  return 0;
}
