/* A program or a library on disk, read without running or loading it. Any content is accepted without a crash, but
   the file is mapped, so truncating it before close_elf_file() may raise SIGBUS.

   These functions allocate nothing and take no lock, so they can be called between vfork() and exec(). */
#ifndef DQLITE_LAUNCHER_ELF_FILE_H
#define DQLITE_LAUNCHER_ELF_FILE_H

#include <elf.h>

#include "extension/programs/common/binaries/image.h"

struct ElfFile {
  unsigned char* bytes; /* a private mapping; null if the file cannot be read */
  size_t size;
  Elf64_Ehdr header;
  struct Image image;   /* has no segments unless the file is a complete 64-bit ELF file */
  uint64_t interpreter; /* the address of the dynamic linker's path, or 0 */
  uint64_t dynamic;     /* the address of the dynamic section, or 0 */
};

/* Reads only the headers. close_elf_file() must follow, even if the file cannot be read. */
void open_elf_file(const char* path, struct ElfFile* elf);
void close_elf_file(struct ElfFile* elf);
/* Relocates the pointers in the image as if the file were loaded at address 0. */
void relocate_elf_file(struct ElfFile* elf);

int is_32_bit(const struct ElfFile* elf);
/* Returns 1 for an executable that the kernel runs without a dynamic linker. */
int is_static(const struct ElfFile* elf);
/* Returns 1 if the path of the dynamic linker contains `part`. */
int has_interpreter(const struct ElfFile* elf, const char* part);
/* Returns 1 if the name of a library that the file depends on begins with `prefix`. */
int needs_library(const struct ElfFile* elf, const char* prefix);
/* These two need the section headers, which strip(1) keeps. */
int exports_symbol(const struct ElfFile* elf, const char* name);
int has_section(const struct ElfFile* elf, const char* name);

#endif
