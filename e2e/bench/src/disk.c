/* Makes every sync of a process slower. `bench shards` loads this library into members through LD_PRELOAD; disk.rs
 * compiles it. The environment variable BENCH_SYNC_DELAY_US has the delay in microseconds.
 *
 * The library syncs, and then lets the calling thread sleep. So each sync costs time, and not each byte, as on a disk
 * across a network or one without a battery-backed cache. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <time.h>

static int (*real_fsync)(int), (*real_fdatasync)(int);
static struct timespec delay;

__attribute__((constructor)) static void start(void) {
  real_fsync = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
  real_fdatasync = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
  const char *given = getenv("BENCH_SYNC_DELAY_US");
  long microseconds = given ? atol(given) : 0;
  delay = (struct timespec){.tv_sec = microseconds / 1000000, .tv_nsec = microseconds % 1000000 * 1000};
}

/* Sleeps, and passes the sync's result on to the caller, including errno. */
static int late(int result) {
  int error = errno;
  struct timespec left = delay;
  while (nanosleep(&left, &left) && errno == EINTR) {
  }
  errno = error;
  return result;
}

int fsync(int file) { return late(real_fsync(file)); }
int fdatasync(int file) { return late(real_fdatasync(file)); }
