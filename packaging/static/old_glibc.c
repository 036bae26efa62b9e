/* Lets a library that was built against a new glibc run on 2.31 and later, on x86-64 and arm64.

   Functions that moved to another library of glibc, or got a new version, are called under their old version, by a jump.
   Functions that are younger than 2.31 are defined here. All of them are hidden. tests/process/processes/library_test.py checks which
   version of glibc the result needs. */
#define _GNU_SOURCE
#include <elf.h>
#include <link.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>

#if defined(__x86_64__)
#define OLDEST "GLIBC_2.2.5"
#define JUMP "jmp "
#define AT_PLT "@PLT"
#else
#define OLDEST "GLIBC_2.17"
#define JUMP "b "
#define AT_PLT ""
#endif
#define HIDDEN __attribute__((visibility("hidden")))
#define FROM(name, version)                                                                                 \
  __asm__(".text\n.symver old_" #name "," #name "@" version "\n.globl " #name "\n.hidden " #name            \
          "\n.type " #name ",%function\n" #name ":\n" JUMP "old_" #name AT_PLT "\n.size " #name ",.-" #name \
          "\n");
#define OLD(name) FROM(name, OLDEST)

/* 2.33: stat and its kin were inline before */
__asm__(".symver old_xstat,__xstat@" OLDEST "\n.symver old_fxstat,__fxstat@" OLDEST
        "\n.symver old_lxstat,__lxstat@" OLDEST);
int old_xstat(int, const char*, struct stat*);
int old_fxstat(int, int, struct stat*);
int old_lxstat(int, const char*, struct stat*);
#if defined(__x86_64__)
#define STAT_VERSION 1
#else
#define STAT_VERSION 0
#endif
HIDDEN int stat(const char* path, struct stat* out) {
  return old_xstat(STAT_VERSION, path, out);
}
HIDDEN int fstat(int descriptor, struct stat* out) {
  return old_fxstat(STAT_VERSION, descriptor, out);
}
HIDDEN int lstat(const char* path, struct stat* out) {
  return old_lxstat(STAT_VERSION, path, out);
}
#if defined(__x86_64__)
__asm__(".symver old_fxstatat,__fxstatat@GLIBC_2.4");
#else
__asm__(".symver old_fxstatat,__fxstatat@" OLDEST);
#endif
int old_fxstatat(int, int, const char*, struct stat*, int);
HIDDEN int fstatat(int directory, const char* path, struct stat* out, int flags) {
  return old_fxstatat(STAT_VERSION, directory, path, out, flags);
}
HIDDEN int stat64(const char* path, struct stat64* out) {
  return old_xstat(STAT_VERSION, path, (struct stat*)out);
}
HIDDEN int fstat64(int descriptor, struct stat64* out) {
  return old_fxstat(STAT_VERSION, descriptor, (struct stat*)out);
}
HIDDEN int lstat64(const char* path, struct stat64* out) {
  return old_lxstat(STAT_VERSION, path, (struct stat*)out);
}

#ifdef DQLITE_DL_ALONE /* for a library that defines dlopen() itself, and uses nothing else that has moved, but stat() */
OLD(dlerror)
OLD(dlsym)
#if defined(__x86_64__)
    FROM(dlinfo, "GLIBC_2.3.3") FROM(dladdr1, "GLIBC_2.3.3")
#else
    OLD(dlinfo) OLD(dladdr1)
#endif
#else

/* 2.32 and 2.34: from libpthread and libdl into libc */
OLD(pthread_sigmask)
OLD(pthread_attr_setstacksize) OLD(pthread_barrier_destroy) OLD(pthread_barrier_init)
    OLD(pthread_barrier_wait) OLD(pthread_create) OLD(pthread_detach) OLD(pthread_getspecific)
        OLD(pthread_join) OLD(pthread_key_create) OLD(pthread_key_delete) OLD(pthread_mutex_timedlock)
            OLD(pthread_mutex_trylock) OLD(pthread_mutexattr_destroy) OLD(pthread_mutexattr_init)
                OLD(pthread_mutexattr_settype) OLD(pthread_once) OLD(pthread_rwlock_destroy)
                    OLD(pthread_rwlock_init) OLD(pthread_rwlock_rdlock) OLD(pthread_rwlock_tryrdlock)
                        OLD(pthread_rwlock_trywrlock) OLD(pthread_rwlock_unlock) OLD(pthread_rwlock_wrlock)
                            OLD(pthread_setspecific) OLD(sem_destroy) OLD(sem_init) OLD(sem_post)
                                OLD(sem_trywait) OLD(sem_wait) OLD(__pthread_key_create) OLD(dlclose)
                                    OLD(dlerror) OLD(dlopen) OLD(dlsym) OLD(dladdr)
#if defined(__x86_64__)
                                        FROM(pthread_condattr_setclock, "GLIBC_2.3.3")
                                            FROM(pthread_setname_np, "GLIBC_2.12")
#else
                                        OLD(pthread_condattr_setclock) OLD(pthread_setname_np)
#endif

                                                FROM(pthread_cond_clockwait, "GLIBC_2.30")

    /* 2.32: "this process has one thread": never sure here */
    HIDDEN char __libc_single_threaded = 0;

/* 2.36 */
HIDDEN uint32_t arc4random(void) {
  uint32_t number = 0;
  while (getrandom(&number, sizeof number, 0) != sizeof number) {
  }
  return number;
}
HIDDEN void arc4random_buf(void* out, size_t size) {
  for (size_t done = 0; done < size; done += sizeof(uint32_t)) {
    const uint32_t number = arc4random();
    memcpy((char*)out + done, &number, size - done < sizeof number ? size - done : sizeof number);
  }
}

/* 2.35: where an exception finds the tables of the code that it passes */
struct search {
  uintptr_t address;
  struct dl_find_object* found;
};
static int search_object(struct dl_phdr_info* info, size_t size, void* data) {
  struct search* search = data;
  const void* frame = NULL;
  uintptr_t begin = 0, end = 0;
  (void)size;
  for (int i = 0; i < info->dlpi_phnum; i++) {
    const ElfW(Phdr)* part = &info->dlpi_phdr[i];
    const uintptr_t at = info->dlpi_addr + part->p_vaddr;
    if (part->p_type == PT_LOAD && search->address >= at && search->address < at + part->p_memsz) {
      begin = at;
      end = at + part->p_memsz;
    }
    if (part->p_type == PT_GNU_EH_FRAME) frame = (const void*)at;
  }
  if (end == 0) return 0;
  memset(search->found, 0, sizeof *search->found);
  search->found->dlfo_map_start = (void*)begin;
  search->found->dlfo_map_end = (void*)end;
  search->found->dlfo_eh_frame = (void*)frame;
  return frame == NULL ? -1 : 1;
}
HIDDEN int _dl_find_object(void* address, struct dl_find_object* found) {
  struct search search = {(uintptr_t)address, found};
  return dl_iterate_phdr(search_object, &search) == 1 ? 0 : -1;
}

/* 2.34: a program's start-up code no longer hands over the function that calls the constructors */
#ifdef DQLITE_PROGRAM
typedef int Main(int, char**, char**);
typedef void Constructor(int, char**, char**);
extern Constructor* __init_array_start[] HIDDEN;
extern Constructor* __init_array_end[] HIDDEN;
static void construct(int count, char** arguments, char** environment) {
  for (Constructor** each = __init_array_start; each != __init_array_end; each++)
    (*each)(count, arguments, environment);
}
__asm__(".symver old_start,__libc_start_main@" OLDEST);
int old_start(Main*, int, char**, Constructor*, void (*)(void), void (*)(void), void*);
HIDDEN int __libc_start_main(Main* main, int count, char** arguments, Constructor* init, void (*fini)(void),
                             void (*loader_fini)(void), void* stack_end) {
  return old_start(main, count, arguments, init ? init : construct, fini, loader_fini, stack_end);
}
#endif
#endif
