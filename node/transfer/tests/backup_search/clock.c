// Gives a process the modification time of the file in ALTHING_CLOCK_FILE as its time of day.
//
// libfaketime can follow a file too, but then stops the fractions of a second, which order the backups within one. Here they pass a
// thousand times slower, so they rise for 1,000 s.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

static int (*real_clock)(clockid_t, struct timespec *);
static long long began;

static long long microseconds(void) {
    struct timespec now;
    real_clock(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

__attribute__((constructor)) static void begin(void) {
    real_clock = dlsym(RTLD_NEXT, "clock_gettime");
    began = microseconds();
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    struct stat file;
    if (clock != CLOCK_REALTIME) return real_clock(clock, time);
    if (stat(getenv("ALTHING_CLOCK_FILE"), &file) != 0) abort();
    time->tv_sec = file.st_mtime;
    time->tv_nsec = (microseconds() - began) % 1000000000;
    return 0;
}
