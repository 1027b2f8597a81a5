/* Preloaded. Delays each write to sled's file by DELAY_MS, and fails number FAILING after a longer delay, so that threads
 * wait for it by then. Aborts if writes take all seven threads of sled's pool, which is what its deadlock needs. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static _Atomic int writes, at_once;

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/sled/db")) {
        if (++writes == atoi(getenv("FAILING"))) {
            usleep(300 * 1000);
            errno = EIO;
            return -1;
        }
        if (++at_once == 7) abort();
        usleep(atoi(getenv("DELAY_MS")) * 1000);
        --at_once;
    }
    return ((__typeof__(&pwrite64))dlsym(RTLD_NEXT, "pwrite64"))(fd, data, size, at);
}
