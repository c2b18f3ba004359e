// slow-file IMAGE FLAG MOUNT_POINT: serves IMAGE as MOUNT_POINT/disk. While the file FLAG exists, each fsync takes 40 ms.
// A loop device on it is a disk with slow cache flushes, for io_uring too, which a preloaded library cannot slow down.
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse3/fuse.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int image;
static const char *flag;

static int attributes(const char *path, struct stat *status, struct fuse_file_info *file) {
  if (strcmp(path, "/disk") == 0) return fstat(image, status) < 0 ? -errno : 0;
  *status = (struct stat){.st_mode = S_IFDIR | 0700, .st_nlink = 2};
  return strcmp(path, "/") == 0 ? 0 : -ENOENT;
}

static int read_at(const char *path, char *bytes, size_t length, off_t offset, struct fuse_file_info *file) {
  ssize_t done = pread(image, bytes, length, offset);
  return done < 0 ? -errno : done;
}

static int write_at(const char *path, const char *bytes, size_t length, off_t offset, struct fuse_file_info *file) {
  ssize_t done = pwrite(image, bytes, length, offset);
  return done < 0 ? -errno : done;
}

// The image is in memory, so there is nothing to flush.
static int flush(const char *path, int data_only, struct fuse_file_info *file) {
  if (access(flag, F_OK) == 0) usleep(40000);
  return 0;
}

int main(int count, char **arguments) {
  if (count != 4 || (image = open(arguments[1], O_RDWR)) < 0) {
    fputs("usage: slow-file IMAGE FLAG MOUNT_POINT\n", stderr);
    return 2;
  }
  flag = arguments[2];
  static const struct fuse_operations operations = {.getattr = attributes, .read = read_at, .write = write_at, .fsync = flush};
  char *for_fuse[] = {arguments[0], "-f", arguments[3]};
  return fuse_main(3, for_fuse, &operations, NULL);
}
