/* A disk that stands still or is slow: while the file that STALLED_SYNC names exists, no sync of this process ends;
 * if it has a number in it, each sync takes so many milliseconds.
 * With STALLED_PATH, only files whose path contains that text are affected.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LOOK_US 1000

/* Returns the milliseconds that a sync takes; 0 for one that does not end yet, and -1 without a fault. */
static int fault(const char *stall) {
  int ms = 0;
  FILE *file = stall ? fopen(stall, "r") : NULL;
  if (!file) return -1;
  if (fscanf(file, "%d", &ms) != 1) ms = 0;
  fclose(file);
  return ms;
}

static int is_affected(int file) {
  const char *part = getenv("STALLED_PATH");
  char link[32], path[4096] = {0};
  if (!part) return 1;
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && strstr(path, part);
}

static int sync_it(const char *name, int file) {
  int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
  const char *stall = is_affected(file) ? getenv("STALLED_SYNC") : NULL;
  int ms;
  while ((ms = fault(stall)) == 0) usleep(LOOK_US);
  if (ms > 0) usleep(ms * 1000);
  return real ? real(file) : -1;
}

int fsync(int file) { return sync_it("fsync", file); }
int fdatasync(int file) { return sync_it("fdatasync", file); }
