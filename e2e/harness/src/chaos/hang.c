/* Lets a process's disk or name server hang: calls neither succeed nor fail, as with a network volume that has lost its
 * server. It also lets the time of day jump. The chaos tests load this library into a member through LD_PRELOAD; hang.rs
 * compiles it.
 *
 * The environment variable CHAOS_HANG names a file. While its first byte is not 0, reads, writes and syncs of the
 * volume's files wait. Sockets and the log on stderr use other calls, which do not wait. While its second byte is not
 * 0, lookups of names such as at-127-0-0-1 wait. Such a name means the address that it contains; the system resolves
 * all others. The third byte is signed: by so many times ten seconds the time of day is ahead. While the
 * fourth byte is not 0, only the files of the state store wait. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/types.h>
#include <time.h>
#include <unistd.h>

static const volatile char *hangs;

/* Without the file the disk would never hang, and the test would prove nothing. */
static void die(const char *what) {
  perror(what);
  abort();
}

__attribute__((constructor)) static void begin(void) {
  const char *path = getenv("CHAOS_HANG");
  if (!path) return;
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) die("open CHAOS_HANG");
  void *page = mmap(NULL, 4, PROT_READ, MAP_SHARED, file, 0);
  if (page == MAP_FAILED) die("map CHAOS_HANG");
  hangs = page;
  close(file);
}

enum { DISK, NAMES, TIME_OF_DAY, STORE };

static void wait_for(int what) {
  const struct timespec moment = {.tv_nsec = 5000000};
  while (hangs && hangs[what]) nanosleep(&moment, NULL);
}

static int is_of_store(int file) {
  char link[32], path[4096] = {0};
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/sled");
}

#define NEXT(name) \
  static __typeof__(&name) real; \
  if (!real) real = (__typeof__(&name))dlsym(RTLD_NEXT, #name)

#define REAL(name) \
  NEXT(name); \
  wait_for(DISK); \
  if (hangs && hangs[STORE] && is_of_store(file)) wait_for(STORE)

ssize_t pread(int file, void *bytes, size_t count, off_t at) {
  REAL(pread);
  return real(file, bytes, count, at);
}

ssize_t pread64(int file, void *bytes, size_t count, off64_t at) {
  REAL(pread64);
  return real(file, bytes, count, at);
}

ssize_t pwrite(int file, const void *bytes, size_t count, off_t at) {
  REAL(pwrite);
  return real(file, bytes, count, at);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
  REAL(pwrite64);
  return real(file, bytes, count, at);
}

int fsync(int file) {
  REAL(fsync);
  return real(file);
}

int fdatasync(int file) {
  REAL(fdatasync);
  return real(file);
}

int sync_file_range(int file, off64_t from, off64_t count, unsigned int flags) {
  REAL(sync_file_range);
  return real(file, from, count, flags);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
  NEXT(clock_gettime);
  int result = real(clock, now);
  if (result == 0 && clock == CLOCK_REALTIME && hangs) now->tv_sec += 10 * (signed char)hangs[TIME_OF_DAY];
  return result;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
  NEXT(getaddrinfo);
  char address[INET_ADDRSTRLEN];
  if (!name || strncmp(name, "at-", 3) || strlen(name) - 3 >= sizeof address) return real(name, service, hints, found);
  wait_for(NAMES);
  strcpy(address, name + 3);
  for (char *at = address; *at; at++)
    if (*at == '-') *at = '.';
  return real(address, service, hints, found);
}
