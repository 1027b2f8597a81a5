/* Lets a process's monotonic clock run at another rate. The chaos tests load this library into a member through
 * LD_PRELOAD; clock.rs compiles it. The environment variable CHAOS_CLOCK_PPM has the difference in parts per million.
 *
 * Not every program reads the time through libc: rustix calls the kernel's vDSO directly. So this library replaces the
 * vDSO's function in the process's private copy, which the kernel allows for the breakpoints of debuggers. libc calls
 * the same function, so it returns the changed time as well.
 *
 * Waits must be converted too. Rust's standard library turns a timeout into a deadline of CLOCK_MONOTONIC and passes it
 * to futex(2), so the kernel needs that deadline in true time. Relative timeouts and sleeps are scaled in the same way. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const int64_t SECOND = 1000000000;

static long (*real_syscall)(long, ...);
static int (*real_epoll_wait)(int, struct epoll_event *, int, int);
static int (*real_clock_nanosleep)(clockid_t, int, const struct timespec *, struct timespec *);
static int64_t ppm, base;

static int64_t nanoseconds(const struct timespec *t) { return t->tv_sec * SECOND + t->tv_nsec; }

static struct timespec timespec_of(int64_t ns) {
  if (ns < 0) ns = 0;
  return (struct timespec){.tv_sec = ns / SECOND, .tv_nsec = ns % SECOND};
}

/* Convert a duration from the process's time to the kernel's, and back. */
static int64_t to_kernel(int64_t length) { return (int64_t)((__int128)length * 1000000 / (1000000 + ppm)); }
static int64_t to_process(int64_t length) { return (int64_t)((__int128)length * (1000000 + ppm) / 1000000); }

static int skewed(clockid_t clock) {
  return clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_RAW || clock == CLOCK_MONOTONIC_COARSE || clock == CLOCK_BOOTTIME;
}

/* The true time, by the system call itself, which this library does not replace. */
static long true_time(clockid_t clock, struct timespec *out) {
  long result;
  __asm__ volatile("syscall" : "=a"(result) : "0"(SYS_clock_gettime), "D"((long)clock), "S"(out) : "rcx", "r11", "memory");
  return result;
}

/* Replaces the vDSO's function. Returns 0 or a negative error number. */
static int time_at_rate(clockid_t clock, struct timespec *out) {
  long result = true_time(clock, out);
  /* BOOTTIME can be ahead of MONOTONIC by the time that the machine slept; that part is scaled as well. */
  if (result == 0 && skewed(clock)) *out = timespec_of(base + to_process(nanoseconds(out) - base));
  return (int)result;
}

/* Without the replacement the process would use the true clock, and the test would prove nothing. */
static void refuse(const char *what) {
  fprintf(stderr, "clock.so: %s\n", what);
  _exit(97);
}

static void replace_vdso(void) {
  void *vdso = dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD);
  unsigned char *function = vdso ? dlsym(vdso, "__vdso_clock_gettime") : NULL;
  if (!function) refuse("there is no vDSO with clock_gettime");
  /* mov $time_at_rate, %rax; jmp *%rax */
  unsigned char jump[12] = {0x48, 0xb8, [10] = 0xff, [11] = 0xe0};
  void *target = (void *)time_at_rate;
  memcpy(jump + 2, &target, sizeof target);
  /* Protect the whole mapping: the kernel does not allow to split it. */
  unsigned long from = 0, to = 0;
  char line[256];
  FILE *maps = fopen("/proc/self/maps", "r");
  while (maps && fgets(line, sizeof line, maps))
    if (strstr(line, "[vdso]") && sscanf(line, "%lx-%lx", &from, &to) == 2) break;
  if (maps) fclose(maps);
  if ((unsigned long)function < from || (unsigned long)function + sizeof jump > to) refuse("the vDSO is not where it is mapped");
  if (mprotect((void *)from, to - from, PROT_READ | PROT_WRITE | PROT_EXEC)) refuse("the vDSO cannot be written to");
  memcpy(function, jump, sizeof jump);
  if (mprotect((void *)from, to - from, PROT_READ | PROT_EXEC)) refuse("the vDSO cannot be protected again");
}

__attribute__((constructor)) static void start(void) {
  real_syscall = (long (*)(long, ...))dlsym(RTLD_NEXT, "syscall");
  real_epoll_wait = (int (*)(int, struct epoll_event *, int, int))dlsym(RTLD_NEXT, "epoll_wait");
  real_clock_nanosleep = (__typeof__(real_clock_nanosleep))dlsym(RTLD_NEXT, "clock_nanosleep");
  if (base) return;
  const char *rate = getenv("CHAOS_CLOCK_PPM");
  ppm = rate ? atoll(rate) : 0;
  struct timespec now;
  true_time(CLOCK_MONOTONIC, &now);
  base = nanoseconds(&now);
  replace_vdso();
}

long syscall(long number, ...) {
  if (!real_syscall) start();
  va_list list;
  va_start(list, number);
  long a[6];
  for (int i = 0; i < 6; i++) a[i] = va_arg(list, long);
  va_end(list);
  struct timespec limit;
  if (number == SYS_futex && a[3]) {
    int operation = (int)a[1] & FUTEX_CMD_MASK;
    const struct timespec *given = (const struct timespec *)a[3];
    if (operation == FUTEX_WAIT) {
      limit = timespec_of(to_kernel(nanoseconds(given)));
      a[3] = (long)&limit;
    } else if (operation == FUTEX_WAIT_BITSET && !((int)a[1] & FUTEX_CLOCK_REALTIME)) {
      limit = timespec_of(base + to_kernel(nanoseconds(given) - base));
      a[3] = (long)&limit;
    }
  }
  return real_syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

int epoll_wait(int epoll, struct epoll_event *events, int count, int timeout) {
  if (!real_epoll_wait) start();
  /* Rounded up, because a timeout of zero would turn a waiting loop into a busy one. */
  if (timeout > 0) timeout = (int)to_kernel(timeout) + 1;
  return real_epoll_wait(epoll, events, count, timeout);
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *given, struct timespec *left) {
  if (!real_clock_nanosleep) start();
  if (!skewed(clock)) return real_clock_nanosleep(clock, flags, given, left);
  int64_t from = flags & TIMER_ABSTIME ? base : 0;
  struct timespec limit = timespec_of(from + to_kernel(nanoseconds(given) - from));
  int result = real_clock_nanosleep(clock, flags, &limit, left);
  if (result == EINTR && left && !from) *left = timespec_of(to_process(nanoseconds(left)));
  return result;
}
