#include "extension/launcher/reachability.h"

#include <elf.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <span>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "extension/application_sqlite.h"

extern "C" {
#include "extension/launcher/sqlite_search.h"
}

namespace dqlite::launcher {
namespace {

// --- the file that a command runs ---

constexpr int kMostInterpreters = 4;

bool is_executable(const std::string& file) {
  struct stat found {};
  return ::stat(file.c_str(), &found) == 0 && S_ISREG(found.st_mode) && ::access(file.c_str(), X_OK) == 0;
}

std::string find_in_path(const std::string& command) {
  if (command.find('/') != std::string::npos) return is_executable(command) ? command : "";
  const char* path = std::getenv("PATH");
  std::istringstream folders(path != nullptr ? path : "/usr/local/bin:/usr/bin:/bin");
  for (std::string folder; std::getline(folders, folder, ':');) {
    std::string file = (folder.empty() ? "." : folder) + "/" + command;
    if (is_executable(file)) return file;
  }
  return "";
}

// The command in the first line of a script: `#!/usr/bin/env python3` runs python3.
std::string interpreter_of(const std::string& file) {
  std::ifstream script(file);
  std::string line;
  if (!std::getline(script, line) || !line.starts_with("#!")) return "";
  std::istringstream words(line.substr(2));
  std::string word;
  words >> word;
  if (!word.ends_with("/env")) return word;
  while (words >> word && (word.starts_with("-") || word.find('=') != std::string::npos)) {
  }
  return word;
}

// True if the file runs as another user or group, or with capabilities: the dynamic linker preloads nothing then.
bool is_privileged(const std::string& file) {
  struct stat found {};
  if (::stat(file.c_str(), &found) != 0) return false;
  return ((found.st_mode & S_ISUID) != 0 && found.st_uid != ::getuid()) ||
         ((found.st_mode & S_ISGID) != 0 && found.st_gid != ::getgid()) ||
         (::getuid() != 0 && ::getxattr(file.c_str(), "security.capability", nullptr, 0) > 0);
}

// --- its contents ---

// A 64-bit ELF file on disk, read without running or loading it. Any content is accepted without a crash.
class ElfFile {
 public:
  explicit ElfFile(const std::string& path);
  ~ElfFile();
  ElfFile(const ElfFile&) = delete;
  ElfFile& operator=(const ElfFile&) = delete;

  // False if the file cannot be read, is in another format, or is truncated. All else is then empty.
  bool is_valid() const { return image_.segment_count > 0; }
  // Pointers in the image are relocated as if the file were loaded at address 0.
  const Image& image() const { return image_; }
  // The path of the dynamic linker; empty for most libraries and for static executables.
  const std::string& interpreter() const { return interpreter_; }
  // True for an executable that the kernel runs without a dynamic linker.
  bool is_static() const;
  std::vector<std::string> needed_libraries() const;
  // True if the file exports a symbol with this name. Needs section headers, which strip(1) keeps.
  bool exports(std::string_view symbol) const;

 private:
  // Returns zeroes if the value is not within the file.
  template <typename T>
  T read_file(uint64_t offset) const;
  template <typename T>
  T read_image(uint64_t address) const;
  std::string text_at(uint64_t address) const;
  // Returns the first entry of the dynamic section with this tag, or 0.
  uint64_t dynamic_value(int64_t tag) const;
  void read_segments();
  void relocate();

  std::span<unsigned char> bytes_;  // a private mapping
  Elf64_Ehdr header_{};
  Image image_{};
  std::string interpreter_;
  std::vector<Elf64_Dyn> dynamic_;
};

std::span<unsigned char> map_privately(const std::string& path) {
  const int descriptor = ::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (descriptor < 0) return {};
  struct stat file {};
  const size_t size = ::fstat(descriptor, &file) == 0 ? static_cast<size_t>(file.st_size) : 0;
  void* mapped = ::mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_NORESERVE, descriptor, 0);
  ::close(descriptor);
  if (mapped == MAP_FAILED) return {};
  return {static_cast<unsigned char*>(mapped), size};
}

bool is_within(uint64_t offset, uint64_t size, uint64_t limit) {
  return size <= limit && offset <= limit - size;
}

// The relocations that store an address in a table of functions, or in the global offset table.
bool stores_address(int machine, uint64_t type) {
  if (machine == EM_X86_64)
    return type == R_X86_64_RELATIVE || type == R_X86_64_64 || type == R_X86_64_GLOB_DAT;
  return type == R_AARCH64_RELATIVE || type == R_AARCH64_ABS64 || type == R_AARCH64_GLOB_DAT;
}

ElfFile::ElfFile(const std::string& path) : bytes_(map_privately(path)) {
  header_ = read_file<Elf64_Ehdr>(0);
  if (std::memcmp(header_.e_ident, ELFMAG, SELFMAG) != 0 || header_.e_ident[EI_CLASS] != ELFCLASS64) return;
  image_.machine = header_.e_machine;
  read_segments();
  relocate();
}

ElfFile::~ElfFile() {
  if (!bytes_.empty()) ::munmap(bytes_.data(), bytes_.size());
}

template <typename T>
T ElfFile::read_file(uint64_t offset) const {
  T value{};
  if (is_within(offset, sizeof value, bytes_.size())) std::memcpy(&value, &bytes_[offset], sizeof value);
  return value;
}

template <typename T>
T ElfFile::read_image(uint64_t address) const {
  T value{};
  if (const unsigned char* bytes = bytes_at(&image_, address, sizeof value))
    std::memcpy(&value, bytes, sizeof value);
  return value;
}

std::string ElfFile::text_at(uint64_t address) const {
  std::string text;
  for (char next = 0; text.size() < PATH_MAX && (next = read_image<char>(address + text.size())) != 0;)
    text += next;
  return text;
}

uint64_t ElfFile::dynamic_value(int64_t tag) const {
  for (const Elf64_Dyn& entry : dynamic_) {
    if (entry.d_tag == tag) return entry.d_un.d_val;
  }
  return 0;
}

void ElfFile::read_segments() {
  std::vector<Elf64_Phdr> parts;
  for (uint64_t i = 0; i < header_.e_phnum; i++) {
    parts.push_back(read_file<Elf64_Phdr>(header_.e_phoff + i * sizeof(Elf64_Phdr)));
    const Elf64_Phdr& part = parts.back();
    if (part.p_type == PT_LOAD && !is_within(part.p_offset, part.p_filesz, bytes_.size())) return;
  }
  for (const Elf64_Phdr& part : parts) {
    if (part.p_type != PT_LOAD || (part.p_flags & PF_R) == 0 || image_.segment_count == kMostSegments)
      continue;
    image_.segments[image_.segment_count++] = {part.p_vaddr, part.p_filesz, bytes_.data() + part.p_offset,
                                               static_cast<int>((part.p_flags & PF_X) != 0),
                                               static_cast<int>((part.p_flags & PF_W) != 0)};
  }
  for (const Elf64_Phdr& part : parts) {
    if (part.p_type == PT_INTERP) interpreter_ = text_at(part.p_vaddr);
    if (part.p_type != PT_DYNAMIC || !dynamic_.empty()) continue;
    for (uint64_t offset = 0; offset < part.p_filesz; offset += sizeof(Elf64_Dyn)) {
      dynamic_.push_back(read_image<Elf64_Dyn>(part.p_vaddr + offset));
      if (dynamic_.back().d_tag == DT_NULL) break;
    }
  }
}

// Packed relocations (DT_RELR) need no work, because they add the load address to a value that is already in place.
void ElfFile::relocate() {
  const uint64_t table = dynamic_value(DT_RELA);
  const uint64_t size = dynamic_value(DT_RELASZ);
  const uint64_t symbols = dynamic_value(DT_SYMTAB);
  if (bytes_at(&image_, table, size) == nullptr) return;
  for (uint64_t offset = 0; offset < size; offset += sizeof(Elf64_Rela)) {
    const auto relocation = read_image<Elf64_Rela>(table + offset);
    const unsigned char* place = bytes_at(&image_, relocation.r_offset, sizeof(uint64_t));
    if (place == nullptr || !stores_address(image_.machine, ELF64_R_TYPE(relocation.r_info))) continue;
    const auto symbol = read_image<Elf64_Sym>(symbols + ELF64_R_SYM(relocation.r_info) * sizeof(Elf64_Sym));
    const uint64_t address = symbol.st_value + static_cast<uint64_t>(relocation.r_addend);
    std::memcpy(&bytes_[static_cast<size_t>(place - bytes_.data())], &address, sizeof address);
  }
}

bool ElfFile::is_static() const {
  const bool is_executable = header_.e_type == ET_EXEC || (dynamic_value(DT_FLAGS_1) & DF_1_PIE) != 0;
  return is_valid() && is_executable && interpreter_.empty();
}

std::vector<std::string> ElfFile::needed_libraries() const {
  std::vector<std::string> names;
  const uint64_t texts = dynamic_value(DT_STRTAB);
  for (const Elf64_Dyn& entry : dynamic_) {
    if (entry.d_tag == DT_NEEDED) names.push_back(text_at(texts + entry.d_un.d_val));
  }
  return names;
}

bool ElfFile::exports(std::string_view symbol) const {
  const uint64_t texts = dynamic_value(DT_STRTAB);
  for (uint64_t i = 0; i < header_.e_shnum; i++) {
    const auto section = read_file<Elf64_Shdr>(header_.e_shoff + i * sizeof(Elf64_Shdr));
    if (section.sh_type != SHT_DYNSYM || !is_within(section.sh_offset, section.sh_size, bytes_.size()))
      continue;
    for (uint64_t offset = 0; offset < section.sh_size; offset += sizeof(Elf64_Sym)) {
      const auto entry = read_file<Elf64_Sym>(section.sh_offset + offset);
      if (entry.st_shndx != SHN_UNDEF && text_at(texts + entry.st_name) == symbol) return true;
    }
    break;
  }
  return false;
}

// --- the decision ---

#ifdef __GLIBC__
constexpr bool kIsForMusl = false;
#else
constexpr bool kIsForMusl = true;
#endif

Reachability unreachable(const std::string& file, const std::string& reason) {
  return {Reach::kUnreachable, file + " cannot be reached: " + reason};
}

std::string version_text(int version) {
  return "SQLite 3." + std::to_string(version / 1000 % 1000) + "." + std::to_string(version % 1000);
}

bool needs(const ElfFile& elf, std::string_view prefix) {
  return std::ranges::any_of(elf.needed_libraries(),
                             [&](const std::string& name) { return name.starts_with(prefix); });
}

bool is_for_other_c_library(const ElfFile& elf) {
  const bool is_for_musl = elf.interpreter().find("ld-musl") != std::string::npos || needs(elf, "libc.musl");
  return kIsForMusl ? !is_for_musl && needs(elf, "libc.so.6") : is_for_musl;
}

// The names of functions remain in a Go program even if it is stripped.
bool has_sqlite_in_go(const ElfFile& elf) {
  return contains_text(&elf.image(), "modernc.org/sqlite/lib.") != 0 ||
         contains_text(&elf.image(), "github.com/ncruces/go-sqlite3.") != 0;
}

Reachability without_own_sqlite(const std::string& file, const ElfFile& elf) {
  if (needs(elf, "libsqlite3"))
    return {Reach::kReachable, file + " can be reached: it uses a shared SQLite library"};
  if (elf.is_static()) {
    return {
        Reach::kReachable,
        file + " contains no SQLite, and is linked statically; if it starts another program, check that one"};
  }
  return {
      Reach::kReachable,
      file +
          " contains no SQLite, and can be started; to be sure, also check the library, addon or child program that has it"};
}

Reachability with_own_sqlite(const std::string& file, const ElfFile& elf) {
  const RoutineTable table = find_routine_table(&elf.image(), 0);
  const bool has_symbols = elf.exports("sqlite3_load_extension") && elf.exports("sqlite3_auto_extension");
  const bool is_in_go = has_sqlite_in_go(elf);
  if (table.address == 0 && !has_symbols && needs(elf, "libsqlite3")) {
    return {
        Reach::kUncertain,
        file +
            " uses a shared SQLite library, and seems to contain another SQLite; only the first can be reached"};
  }
  if (is_in_go && table.address == 0) {
    return unreachable(
        file,
        "its SQLite was translated to Go, and cannot load extensions; use a build with cgo and "
        "mattn/go-sqlite3");
  }
  if (elf.is_static()) {
    return unreachable(
        file, "it is a static executable, which cannot load a library; use a dynamically linked build");
  }
  if (table.address == 0 && !has_symbols) {
    return unreachable(file,
                       "its SQLite has no recognizable support for extensions; use a build without "
                       "SQLITE_OMIT_LOAD_EXTENSION, or one that uses the system's SQLite");
  }
  const std::string sqlite = table.address != 0 ? version_text(table.version) : "SQLite";
  if (table.address != 0 && table.version < extension::kOldestSqlite)
    return unreachable(
        file, "it contains " + sqlite + ", but " + extension::oldest_sqlite_text() + "; use a newer build");
  if (find_unix_vfs(&elf.image(), 0) == 0) {
    return unreachable(file,
                       "its SQLite lacks the standard VFS for Unix; use a build with the system's SQLite");
  }
  if (is_in_go) {
    return {Reach::kUncertain,
            file + " contains " + sqlite +
                " and also a SQLite that was translated to Go; only the first can be reached, so "
                "make the program use the driver mattn/go-sqlite3"};
  }
  return {Reach::kReachable, file + " can be reached: it contains " + sqlite};
}

}  // namespace

std::string executable_of(const std::string& command) {
  std::string file = find_in_path(command);
  for (int i = 0; i < kMostInterpreters && !file.empty(); i++) {
    const std::string interpreter = interpreter_of(file);
    if (interpreter.empty()) break;
    file = find_in_path(interpreter);
  }
  return file;
}

Reachability reachability_of(const std::string& file) {
  if (is_privileged(file)) {
    return {Reach::kUncertain,
            file +
                " is setuid or has other privileges, so its databases are not replicated; gain "
                "the privileges first, as in: sudo dqlite-run ..."};
  }
  const ElfFile elf(file);
  if (!elf.is_valid())
    return {Reach::kUnknown, file + " cannot be checked: it is not a readable 64-bit program or library"};
  const bool has_sqlite = contains_sqlite(&elf.image()) != 0;
  Reachability found = has_sqlite ? with_own_sqlite(file, elf) : without_own_sqlite(file, elf);
  if (!is_for_other_c_library(elf)) return found;
  const std::string wanted = kIsForMusl ? "glibc" : "musl";
  Reachability mismatch =
      unreachable(file, "it was built for " + wanted + ", but this dqlite-run for " +
                            (kIsForMusl ? "musl" : "glibc") + "; install the package for " + wanted);
  mismatch.accepts_preload = false;
  return mismatch;
}

}  // namespace dqlite::launcher
