/*
 * A preloaded library that delays fdatasync by DELAY_US while the file SWITCH exists. It appends one byte to that file
 * for each delay, so that the benchmark can verify that it has had an effect.
 */
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
  int counter = open(SWITCH, O_WRONLY | O_APPEND | O_CLOEXEC);
  if (counter >= 0) {
    if (write(counter, ".", 1) == 1)
      usleep(DELAY_US);
    close(counter);
  }
  return syscall(SYS_fdatasync, fd);
}
