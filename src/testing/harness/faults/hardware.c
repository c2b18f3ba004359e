// Preloaded into the nodes of test_random_faults.py: slow disks, and clocks that are wrong. The file FAULTS has two integers of 64
// bits, which may change at any time: how many milliseconds longer each flush takes, and how many seconds the clock is ahead.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *faults;

__attribute__((constructor)) static void open_faults(void) {
  const char *path = getenv("FAULTS");
  int file = path ? open(path, O_RDONLY) : -1;
  void *shared = file < 0 ? MAP_FAILED : mmap(NULL, 2 * sizeof(int64_t), PROT_READ, MAP_SHARED, file, 0);
  if (shared == MAP_FAILED) {
    perror("FAULTS");
    _exit(1);
  }
  close(file);
  faults = shared;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
  static int (*real)(clockid_t, struct timespec *);
  if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
  int result = real(clock, time);
  if (result == 0 && faults && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) time->tv_sec += faults[1];
  return result;
}

// In steps, so that a flush that hangs returns when the fault is over.
static void stall(void) {
  for (int64_t waited_ms = 0; faults && waited_ms < faults[0]; waited_ms += 10) usleep(10000);
}

#define SLOW(flush)                             \
  int flush(int file) {                         \
    static int (*real)(int);                    \
    if (!real) real = dlsym(RTLD_NEXT, #flush); \
    stall();                                    \
    return real(file);                          \
  }

SLOW(fsync)
SLOW(fdatasync)
SLOW(syncfs)
