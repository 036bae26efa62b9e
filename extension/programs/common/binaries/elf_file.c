#include "extension/programs/common/binaries/elf_file.h"

#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

static int is_within(const struct ElfFile* elf, uint64_t offset, uint64_t size) {
  return size <= elf->size && offset <= elf->size - size;
}

/* These two yield zeroes if the value is not within the file. */
static void read_file(const struct ElfFile* elf, uint64_t offset, void* value, size_t size) {
  memset(value, 0, size);
  if (elf->bytes && is_within(elf, offset, size)) memcpy(value, elf->bytes + offset, size);
}

static void read_image(const struct ElfFile* elf, uint64_t address, void* value, size_t size) {
  const unsigned char* bytes = bytes_at(&elf->image, address, size);
  memset(value, 0, size);
  if (bytes) memcpy(value, bytes, size);
}

static int begins_with(const struct ElfFile* elf, uint64_t address, const char* prefix) {
  const unsigned char* bytes = bytes_at(&elf->image, address, strlen(prefix));
  return bytes && memcmp(bytes, prefix, strlen(prefix)) == 0;
}

/* --- opening --- */

/* After mlockall(), a writable mapping would be a copy. */
static void map_privately(const char* path, struct ElfFile* elf) {
  const int descriptor = openat(AT_FDCWD, path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (descriptor < 0) return;
  struct stat file;
  const size_t size = fstat(descriptor, &file) == 0 ? (size_t)file.st_size : 0;
  void* mapped = mmap(nullptr, size, PROT_READ, MAP_PRIVATE | MAP_NORESERVE, descriptor, 0);
  close(descriptor);
  if (mapped == MAP_FAILED) return;
  elf->bytes = mapped;
  elf->size = size;
}

static int has_class(const struct ElfFile* elf, int wanted) {
  return memcmp(elf->header.e_ident, ELFMAG, SELFMAG) == 0 && elf->header.e_ident[EI_CLASS] == wanted;
}

static void read_segments(struct ElfFile* elf) {
  struct Image* image = &elf->image;
  for (uint64_t i = 0; i < elf->header.e_phnum; i++) {
    Elf64_Phdr part;
    read_file(elf, elf->header.e_phoff + i * sizeof part, &part, sizeof part);
    if (part.p_type == PT_INTERP) elf->interpreter = part.p_vaddr;
    if (part.p_type == PT_DYNAMIC && !elf->dynamic) elf->dynamic = part.p_vaddr;
    if (part.p_type != PT_LOAD) continue;
    if (!is_within(elf, part.p_offset, part.p_filesz)) {
      image->segment_count = 0;
      return;
    }
    if (!(part.p_flags & PF_R) || image->segment_count == kMostSegments) continue;
    image->segments[image->segment_count++] =
        (struct Segment){part.p_vaddr, part.p_filesz, elf->bytes + part.p_offset, (part.p_flags & PF_X) != 0,
                         (part.p_flags & PF_W) != 0};
  }
}

void open_elf_file(const char* path, struct ElfFile* elf) {
  memset(elf, 0, sizeof *elf);
  map_privately(path, elf);
  read_file(elf, 0, &elf->header, sizeof elf->header);
  if (!elf->bytes || !has_class(elf, ELFCLASS64)) return;
  elf->image.machine = elf->header.e_machine;
  elf->image.is_position_independent = elf->header.e_type == ET_DYN;
  read_segments(elf);
}

void close_elf_file(struct ElfFile* elf) {
  if (elf->bytes) munmap(elf->bytes, elf->size);
}

/* --- the dynamic section --- */

/* Returns 0 after the last entry. */
static int read_dynamic(const struct ElfFile* elf, uint64_t number, Elf64_Dyn* entry) {
  read_image(elf, elf->dynamic + number * sizeof *entry, entry, sizeof *entry);
  return elf->dynamic && entry->d_tag != DT_NULL;
}

/* Returns the first entry with this tag, or 0. */
static uint64_t dynamic_value(const struct ElfFile* elf, int64_t tag) {
  Elf64_Dyn entry;
  for (uint64_t i = 0; read_dynamic(elf, i, &entry); i++) {
    if (entry.d_tag == tag) return entry.d_un.d_val;
  }
  return 0;
}

/* The relocations that store an address in a table of functions, or in the global offset table. */
static int stores_address(int machine, uint64_t type) {
  if (machine == EM_X86_64)
    return type == R_X86_64_RELATIVE || type == R_X86_64_64 || type == R_X86_64_GLOB_DAT;
  return type == R_AARCH64_RELATIVE || type == R_AARCH64_ABS64 || type == R_AARCH64_GLOB_DAT;
}

/* Packed relocations (DT_RELR) need no work, because they add the load address to a value that is already in place. */
void relocate_elf_file(struct ElfFile* elf) {
  const uint64_t table = dynamic_value(elf, DT_RELA);
  const uint64_t size = dynamic_value(elf, DT_RELASZ);
  const uint64_t symbols = dynamic_value(elf, DT_SYMTAB);
  if (!bytes_at(&elf->image, table, size) || mprotect(elf->bytes, elf->size, PROT_READ | PROT_WRITE) != 0) return;
  for (uint64_t offset = 0; offset < size; offset += sizeof(Elf64_Rela)) {
    Elf64_Rela relocation;
    read_image(elf, table + offset, &relocation, sizeof relocation);
    const unsigned char* place = bytes_at(&elf->image, relocation.r_offset, sizeof(uint64_t));
    if (!place || !stores_address(elf->image.machine, ELF64_R_TYPE(relocation.r_info))) continue;
    Elf64_Sym symbol;
    read_image(elf, symbols + ELF64_R_SYM(relocation.r_info) * sizeof symbol, &symbol, sizeof symbol);
    const uint64_t address = symbol.st_value + (uint64_t)relocation.r_addend;
    memcpy(elf->bytes + (place - elf->bytes), &address, sizeof address);
  }
}

int is_32_bit(const struct ElfFile* elf) {
  return has_class(elf, ELFCLASS32);
}

int is_static(const struct ElfFile* elf) {
  if (elf->image.segment_count == 0 || elf->interpreter) return 0;
  return elf->header.e_type == ET_EXEC || (dynamic_value(elf, DT_FLAGS_1) & DF_1_PIE) != 0;
}

int has_interpreter(const struct ElfFile* elf, const char* part) {
  for (uint64_t at = elf->interpreter; at && bytes_at(&elf->image, at, 1) && !is_text_at(&elf->image, at, "");
       at++) {
    if (begins_with(elf, at, part)) return 1;
  }
  return 0;
}

int needs_library(const struct ElfFile* elf, const char* prefix) {
  const uint64_t texts = dynamic_value(elf, DT_STRTAB);
  Elf64_Dyn entry;
  for (uint64_t i = 0; read_dynamic(elf, i, &entry); i++) {
    if (entry.d_tag == DT_NEEDED && begins_with(elf, texts + entry.d_un.d_val, prefix)) return 1;
  }
  return 0;
}

/* --- sections --- */

static Elf64_Shdr section_at(const struct ElfFile* elf, uint64_t number) {
  Elf64_Shdr section;
  read_file(elf, elf->header.e_shoff + number * sizeof section, &section, sizeof section);
  return section;
}

int exports_symbol(const struct ElfFile* elf, const char* name) {
  const uint64_t texts = dynamic_value(elf, DT_STRTAB);
  for (uint64_t i = 0; i < elf->header.e_shnum; i++) {
    const Elf64_Shdr section = section_at(elf, i);
    if (section.sh_type != SHT_DYNSYM || !is_within(elf, section.sh_offset, section.sh_size)) continue;
    for (uint64_t offset = 0; offset < section.sh_size; offset += sizeof(Elf64_Sym)) {
      Elf64_Sym entry;
      read_file(elf, section.sh_offset + offset, &entry, sizeof entry);
      if (entry.st_shndx != SHN_UNDEF && is_text_at(&elf->image, texts + entry.st_name, name)) return 1;
    }
    break;
  }
  return 0;
}

int has_section(const struct ElfFile* elf, const char* name) {
  const Elf64_Shdr names = section_at(elf, elf->header.e_shstrndx);
  return elf->bytes && is_within(elf, names.sh_offset, names.sh_size) &&
         memmem(elf->bytes + names.sh_offset, names.sh_size, name, strlen(name) + 1) != nullptr;
}
