#include "extension/programs/preload/loaded_files.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <link.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The result is copied, and opened afterwards: dlopen() inside dl_iterate_phdr() takes two locks in the wrong order. */
struct Search {
  const void* address; /* if null, `wanted` selects the file */
  int wanted;
  int next; /* the number of the file that is visited next; the program is 0 */
  struct LoadedFile* file;
};

static void make_image(const struct dl_phdr_info* loaded, struct Image* image) {
  image->machine = kOwnMachine;
  image->is_position_independent = loaded->dlpi_addr != 0;
  image->segment_count = 0;
  for (int i = 0; i < loaded->dlpi_phnum && image->segment_count < kMostSegments; i++) {
    const ElfW(Phdr)* header = &loaded->dlpi_phdr[i];
    if (header->p_type != PT_LOAD || !(header->p_flags & PF_R)) continue;
    const uintptr_t address = loaded->dlpi_addr + header->p_vaddr;
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the dynamic linker reports addresses as integers */
    const unsigned char* bytes = (const unsigned char*)address;
    image->segments[image->segment_count++] =
        (struct Segment){address, header->p_filesz, bytes, (header->p_flags & PF_X) != 0, (header->p_flags & PF_W) != 0};
  }
}

static int find(struct dl_phdr_info* loaded, size_t size, void* data) {
  (void)size;
  struct Search* search = data;
  const int number = search->next++;
  make_image(loaded, &search->file->image);
  if (search->address ? !bytes_at(&search->file->image, (uintptr_t)search->address, 1) : number != search->wanted)
    return 0;
  snprintf(search->file->path, sizeof search->file->path, "%s", number == 0 ? "" : loaded->dlpi_name);
  return 1;
}

int find_loaded_file(const void* address, struct LoadedFile* file) {
  struct Search search = {.address = address, .file = file};
  return address && dl_iterate_phdr(find, &search);
}

struct Visit {
  const struct link_map* first; /* null once it has been reached */
  void (*visit)(const struct Image* image);
};

static int visit_from_first(struct dl_phdr_info* loaded, size_t size, void* data) {
  (void)size;
  struct Visit* visit = data;
  if (visit->first && visit->first->l_addr != loaded->dlpi_addr) return 0;
  visit->first = nullptr;
  struct Image image;
  make_image(loaded, &image);
  visit->visit(&image);
  return 0;
}

void visit_loaded_files(void* first, void (*visit)(const struct Image* image)) {
  struct Visit state = {nullptr, visit};
  if (!first || dlinfo(first, RTLD_DI_LINKMAP, &state.first) == 0) dl_iterate_phdr(visit_from_first, &state);
}

struct LaterFile {
  const struct link_map* file;
  int number;
  char* path;
};

/* Runs inside dl_iterate_phdr(), whose lock keeps other threads from unloading a file of any namespace. */
static int copy_later_path(struct dl_phdr_info* loaded, size_t size, void* data) {
  (void)loaded;
  (void)size;
  struct LaterFile* later = data;
  for (int i = 0; later->file && i < later->number; i++) later->file = later->file->l_next;
  if (later->file) snprintf(later->path, PATH_MAX, "%s", later->file->l_name);
  return 1;
}

int path_of_later_file(void* first, int number, char* path) {
  struct LaterFile later = {nullptr, number, nullptr};
  later.path = path;
  return dlinfo(first, RTLD_DI_LINKMAP, &later.file) == 0 && dl_iterate_phdr(copy_later_path, &later) && later.file;
}

void* handle_of(const struct LoadedFile* file) {
  return *file->path ? dlopen(file->path, RTLD_LAZY | RTLD_NOLOAD) : dlopen(nullptr, RTLD_LAZY);
}

void* library_at(const void* address) {
  struct LoadedFile file;
  return find_loaded_file(address, &file) && *file.path ? handle_of(&file) : nullptr;
}

void* find_in_libraries(const char* name, const void* except) {
  struct LoadedFile file;
  for (int number = 1;; number++) {
    struct Search search = {.wanted = number, .file = &file};
    if (!dl_iterate_phdr(find, &search)) return nullptr;
    void* library = *file.path ? handle_of(&file) : nullptr;
    void* found = library ? dlsym(library, name) : nullptr;
    if (found && found != except) return found;
  }
}

#ifdef __GLIBC__
/* glibc searches the RPATH and RUNPATH of the caller, and expands $ORIGIN to its directory. This library has no such
   paths, so a caller that has some also has a longer search path. */
static size_t size_of_search_path(const void* address) {
  Dl_info symbol;
  void* file = nullptr;
  Dl_serinfo path = {0};
  if (dladdr1(address, &symbol, &file, RTLD_DL_LINKMAP)) dlinfo(file, RTLD_DI_SERINFOSIZE, &path);
  return path.dls_size;
}

int resolves_identically(const char* name, const void* caller) {
  if (strchr(name, '$')) return 0;
  return strchr(name, '/') || size_of_search_path(caller) == size_of_search_path(size_of_search_path);
}
#else
int resolves_identically(const char* name, const void* caller) {
  (void)name;
  (void)caller;
  return 1;
}
#endif

int duplicate_library(const char* library, char* path, size_t size) {
  const int source = openat(AT_FDCWD, library, O_RDONLY | O_CLOEXEC);
  if (source < 0) return 0;

  /* Older versions of glibc have no function for this call. */
  const int copy = (int)syscall(SYS_memfd_create, "dqlite.so", MFD_CLOEXEC);
  ssize_t sent = copy < 0 ? -1 : 1;
  while (sent > 0) sent = sendfile(copy, source, nullptr, INT_MAX);
  close(source);

  /* The descriptor stays open, because the dynamic linker would take another file with the same path for this one. */
  snprintf(path, size, "/proc/self/fd/%d", copy);
  if (sent == 0 && dlopen(path, RTLD_NOW | RTLD_LOCAL)) return 1;
  if (copy >= 0) close(copy);
  return 0;
}
