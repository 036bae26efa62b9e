#include "extension/programs/common/installed_files.h"

#include <dlfcn.h>
#include <sys/auxv.h>

#include <array>
#include <cctype>
#include <cstdlib>
#include <filesystem>

extern "C" {
#include "extension/programs/common/binaries/reachability.h"
#include "extension/programs/common/binaries/sqlite_library.h"
}

namespace dqlite::launcher {
namespace {

// Without /proc it takes the path that the kernel has executed.
std::filesystem::path own_file() {
  std::error_code failure;
  std::filesystem::path file = std::filesystem::read_symlink("/proc/self/exe", failure);
  // NOLINTNEXTLINE(performance-no-int-to-ptr): getauxval returns the address of the text
  const auto* executed = reinterpret_cast<const char*>(::getauxval(AT_EXECFN));
  return failure && executed != nullptr ? std::filesystem::canonical(executed, failure) : file;
}

bool is_supported_sqlite(void* library) {
  if (library == nullptr) return false;

  auto* const version = reinterpret_cast<int (*)()>(::dlsym(library, "sqlite3_libversion_number"));
  return version != nullptr && version() >= kOldestReachableSqlite;
}

}  // namespace

Result<std::string> find_library(const std::string& name) {
  std::error_code failure;
  const std::filesystem::path here = own_file().parent_path();
  for (const std::filesystem::path& directory : {here, here / ".." / DQLITE_LIBRARY_FOLDER}) {
    if (std::filesystem::exists(directory / name, failure))
      return (directory / name).lexically_normal().string();
  }
  return Status(Code::kNotFound, formatted("cannot find {} in {}; install this program with its libraries",
                                           name, here.string()));
}

Result<void*> open_system_sqlite() {
  void* library = ::dlopen("libsqlite3.so.0", RTLD_NOW);
  if (is_supported_sqlite(library)) return library;

  // The container image has this copy. Its name keeps the dynamic linker from giving it to applications.
  if (const Result<std::string> copy = find_library("dqlite-sqlite.so"); copy.is_ok()) {
    if (void* const loaded = ::dlopen(copy->c_str(), RTLD_NOW)) return loaded;
    return Status(Code::kNotFound,
                  formatted("cannot load {}: {}; install SQLite 3.35 or later, or use a newer base image",
                            *copy, ::dlerror()));
  }

  if (library == nullptr)
    return Status(Code::kNotFound, "cannot load libsqlite3.so.0; install SQLite (on Debian: libsqlite3-0)");
  return library;
}

Status load_system_sqlite(const std::string& extension) {
  DQLITE_TRY_VALUE(void* const library, open_system_sqlite());
  std::array<char, 1024> reason{};
  if (load_extension_with(routines_of_library(library), extension.c_str(), reason.data(), reason.size()) != 0)
    return Status::ok();
  return {Code::kRefused, reason.data()};
}

std::string file_uri(const std::string& path) {
  constexpr std::string_view kDigits = "0123456789ABCDEF";
  std::string uri = path.starts_with('/') ? "file://" : "file:";
  for (const char c : path) {
    const auto byte = static_cast<unsigned char>(c);
    const bool is_plain = std::isalnum(byte) != 0 || c == '/' || c == '.';
    uri += is_plain ? std::string(1, c) : std::string{'%', kDigits[byte >> 4], kDigits[byte & 15]};
  }
  return uri;
}

// See vfs::fence_of.
void export_fence(const std::string& directory, const codec::Fence& fence) {
  const std::string value =
      std::to_string(fence.epoch) + ":" + std::to_string(fence.claim) + ":" + directory + "/";
  ::setenv("DQLITE_RUN_FENCE", value.c_str(), 1);
}

}  // namespace dqlite::launcher
