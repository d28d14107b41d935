/*
 * Keeps QEMU 11.1 from aborting when it emulates a host whose own guest boots with UEFI. That firmware writes CR8 in
 * its interrupt handlers. If a virtual interrupt is pending, the emulator calls cpu_interrupt without the global lock,
 * and fails an assertion. Apart from that assertion, cpu_interrupt only calls tcg_handle_interrupt, so this file makes
 * it jump there. The QEMU inside the host, which hamgr drives, is not changed.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

__attribute__((constructor)) static void skip_lock_assertion(void) {
  char *from = dlsym(RTLD_DEFAULT, "cpu_interrupt");
  char *to = dlsym(RTLD_DEFAULT, "tcg_handle_interrupt");
  /* A QEMU with cpu_set_interrupt sets the request atomically. An older one needs the lock. */
  if (!from || !to || !dlsym(RTLD_DEFAULT, "cpu_set_interrupt"))
    return;

  unsigned char jump[5] = {0xe9}; /* jmp rel32 */
  int32_t distance = to - (from + sizeof jump);
  memcpy(jump + 1, &distance, sizeof distance);

  char *page = from - (uintptr_t)from % getpagesize();
  size_t length = from + sizeof jump - page;
  if (mprotect(page, length, PROT_READ | PROT_WRITE | PROT_EXEC)) {
    perror("lab: cannot redirect cpu_interrupt");
    return;
  }
  memcpy(from, jump, sizeof jump);
  mprotect(page, length, PROT_READ | PROT_EXEC);
}
