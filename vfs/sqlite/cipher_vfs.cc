#include "vfs/sqlite/cipher_vfs.h"

#include <array>
#include <new>
#include <string>
#include <string_view>

#include "vfs/os/launcher.h"

namespace dqlite::vfs {
namespace {

// SQLITE3MC_FCNTL_PVFS, with which the cipher asks a file for its cipher VFS. Version 1.8 uses SQLITE_FCNTL_VFSNAME.
constexpr int kFindCipherVfs = 0x3f98c078;
// SQLite never passes these flags, because they allow neither reading nor writing.
constexpr int kProbeFlags = SQLITE_OPEN_MAIN_DB;
// A multiple of every page size, because the cipher encrypts only whole pages.
constexpr int kProbeBytes = 65536;
// The offset of the link to the next file, within a file of version 1.8.
constexpr size_t kNextFileOffset = 5 * sizeof(void*);

sqlite3_vfs* cipher_vfs = nullptr;
std::array<char, kProbeBytes> probe_pages;  // never written

sqlite3_vfs* vfs_below(const sqlite3_vfs* vfs) {
  return static_cast<sqlite3_vfs*>(vfs->pAppData);
}

template <auto kMethod, typename Return, typename... Arguments>
Return call_below(sqlite3_vfs* vfs, Arguments... arguments) {
  return (vfs_below(vfs)->*kMethod)(vfs_below(vfs), arguments...);
}

template <auto... kMethods>
void forward_methods(sqlite3_vfs& vfs) {
  ((vfs.*kMethods = call_below<kMethods>), ...);
}

// Returns a VFS that forwards all calls to `target`.
sqlite3_vfs forwarding_vfs(sqlite3_vfs* target, const char* name) {
  using Vfs = sqlite3_vfs;
  Vfs made = {};
  made.iVersion = target->iVersion;
  made.szOsFile = target->szOsFile;
  made.mxPathname = target->mxPathname;
  made.zName = name;
  made.pAppData = target;
  forward_methods<&Vfs::xOpen, &Vfs::xDelete, &Vfs::xAccess, &Vfs::xFullPathname, &Vfs::xDlOpen,
                  &Vfs::xDlError, &Vfs::xDlSym, &Vfs::xDlClose, &Vfs::xRandomness, &Vfs::xSleep,
                  &Vfs::xCurrentTime, &Vfs::xGetLastError, &Vfs::xCurrentTimeInt64, &Vfs::xSetSystemCall,
                  &Vfs::xGetSystemCall, &Vfs::xNextSystemCall>(made);
  return made;
}

// Without a key, the cipher passes on the buffer that it has received. With a key, it passes on an encrypted copy.
constexpr sqlite3_io_methods kProbeMethods = [] {
  sqlite3_io_methods methods = {};
  methods.iVersion = 1;
  methods.xClose = [](sqlite3_file*) { return SQLITE_OK; };
  methods.xWrite = [](sqlite3_file*, const void* data, int, sqlite3_int64) {
    return data == probe_pages.data() ? SQLITE_OK : SQLITE_IOERR_WRITE;
  };
  return methods;
}();

int open_below_cipher(sqlite3_vfs* vfs, const char* name, sqlite3_file* file, int flags, int* out_flags) {
  if (flags != kProbeFlags) return vfs_below(vfs)->xOpen(vfs_below(vfs), name, file, flags, out_flags);
  file->pMethods = &kProbeMethods;
  return SQLITE_OK;
}

Status key_refusal(const char* name) {
  return {
      Code::kRefused,
      std::string("encryption key refused: ") + name +
          " is replicated, and encrypted databases cannot be replicated; remove the key (in ATTACH, write KEY ''), "
          "and encrypt the file system instead"};
}

// An empty key means no encryption.
bool is_cipher_key(const char* value) {
  return value != nullptr && *value != '\0';
}

bool has_cipher_name(const sqlite3_vfs* vfs) {
  return vfs != nullptr && std::string_view(vfs->zName).starts_with("multipleciphers");
}

// Returns null unless `vfs` is a cipher VFS. The cipher allocates each with sqlite3_malloc().
KeyableVfs* with_private_fields(sqlite3_vfs* vfs) {
  if (!has_cipher_name(vfs) || sqlite3_msize(vfs) < sizeof(KeyableVfs)) return nullptr;
  return static_cast<KeyableVfs*>(vfs);
}

void enclose_cipher(sqlite3_vfs* found) {
  cipher_vfs = found;

  static sqlite3_vfs below = forwarding_vfs(vfs_below(found), vfs_below(found)->zName);
  below.xOpen = open_below_cipher;
  __atomic_store_n(&found->pAppData, &below, __ATOMIC_RELEASE);

  // For condition 3. SQLite inserts each further VFS before or directly after the default one.
  static KeyableVfs above{forwarding_vfs(found, "dqlite-cipher")};
  share_cipher_files(above);
  if (found == sqlite3_vfs_find(nullptr)) sqlite3_vfs_register(&above, 1);

  // sqlite3_shutdown() frees a cipher VFS that has no open file.
  [[maybe_unused]] static const KeyProbe* const never_closed = new KeyProbe(above.zName);
}

}  // namespace

// The head of the cipher's list changes with each open and close, so it cannot be copied. Instead, `vfs` points to an imaginary
// file whose link to the next file is that head. Its name overlaps a method of the cipher VFS, and so matches no database.
void share_cipher_files(KeyableVfs& vfs) {
  KeyableVfs* cipher = with_private_fields(cipher_vfs);
  if (cipher == nullptr) return;

  vfs.files_mutex = cipher->files_mutex;
  vfs.first_file = reinterpret_cast<char*>(&cipher->first_file) - kNextFileOffset;
}

void adapt_cipher_vfs() {
  if (sqlite3_vfs* found = application_vfs(); cipher_vfs == nullptr && has_cipher_name(found))
    enclose_cipher(found);

  // The launcher redirects the default cipher VFS to the extension, and provides a copy for plain files.
  KeyableVfs* redirected = with_private_fields(sqlite3_vfs_find(nullptr));
  if (redirected != nullptr && redirected != application_vfs() && redirected->first_file == nullptr)
    share_cipher_files(*redirected);
}

sqlite3_file* below_cipher(const sqlite3_vfs& vfs, sqlite3_file* file) {
  if (cipher_vfs == nullptr || (&vfs != cipher_vfs && vfs.pAppData != cipher_vfs)) return file;

  const int cipher_bytes = cipher_vfs->szOsFile - vfs_below(cipher_vfs)->szOsFile;
  return reinterpret_cast<sqlite3_file*>(reinterpret_cast<char*>(file) + cipher_bytes);
}

Result<std::unique_ptr<KeyProbe>> KeyProbe::open(const char* name) {
  if (cipher_vfs == nullptr) return std::unique_ptr<KeyProbe>();

  for (const char* parameter : {"key", "hexkey", "textkey"}) {
    if (is_cipher_key(sqlite3_uri_parameter(name, parameter))) return key_refusal(name);
  }
  return std::make_unique<KeyProbe>(name);
}

KeyProbe::KeyProbe(const char* name)
    : name_(name), storage_(static_cast<size_t>(cipher_vfs->szOsFile) / sizeof(sqlite3_file) + 1) {
  // No file is opened, so only a lack of memory can cause a failure.
  if (cipher_vfs->xOpen(cipher_vfs, name, file(), kProbeFlags, nullptr) != SQLITE_OK) throw std::bad_alloc();
}

KeyProbe::~KeyProbe() {
  file()->pMethods->xClose(file());
}

Status KeyProbe::check() {
  // The offset avoids page 1, whose header some ciphers examine.
  if (file()->pMethods->xWrite(file(), probe_pages.data(), kProbeBytes, kProbeBytes) == SQLITE_OK)
    return Status::ok();
  return key_refusal(name_);
}

int KeyProbe::file_control(int operation, void* argument) {
  if (operation == kFindCipherVfs) {
    *static_cast<sqlite3_vfs**>(argument) = cipher_vfs;
    return SQLITE_OK;
  }
  if (operation == SQLITE_FCNTL_VFSNAME) {
    *static_cast<char**>(argument) = sqlite3_mprintf("dqlite/%s", cipher_vfs->zName);
    return SQLITE_OK;
  }
  if (operation != SQLITE_FCNTL_PRAGMA) return SQLITE_NOTFOUND;

  auto** pragma = static_cast<char**>(argument);  // the error message, the name and the value
  for (const char* name : {"key", "hexkey", "rekey", "hexrekey"}) {
    if (sqlite3_stricmp(pragma[1], name) != 0 || !is_cipher_key(pragma[2])) continue;
    pragma[0] = sqlite3_mprintf("%s", key_refusal(name_).message().c_str());
    return SQLITE_ERROR;
  }
  return SQLITE_NOTFOUND;
}

}  // namespace dqlite::vfs
