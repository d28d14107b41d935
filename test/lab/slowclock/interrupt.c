/*
 * Corrects two faults in QEMU 11.1's emulation of AMD virtualization, by changing its code when it starts. The QEMU
 * inside the emulated host, which hamgr drives, is not changed.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static void overwrite(char *at, const void *code, size_t size) {
  char *page = at - (uintptr_t)at % getpagesize();
  size_t length = at + size - page;
  if (mprotect(page, length, PROT_READ | PROT_WRITE | PROT_EXEC)) {
    perror("lab: cannot correct the emulator");
    return;
  }
  memcpy(at, code, size);
  mprotect(page, length, PROT_READ | PROT_EXEC);
}

/*
 * UEFI firmware writes CR8 in its interrupt handlers. If a virtual interrupt is pending, the emulator calls
 * cpu_interrupt without the global lock, and aborts. Apart from that assertion, cpu_interrupt only calls
 * tcg_handle_interrupt, so it can jump there.
 */
__attribute__((constructor)) static void skip_lock_assertion(void) {
  char *from = dlsym(RTLD_DEFAULT, "cpu_interrupt");
  char *to = dlsym(RTLD_DEFAULT, "tcg_handle_interrupt");
  /* A QEMU with cpu_set_interrupt sets the request atomically. An older one needs the lock. */
  if (!from || !to || !dlsym(RTLD_DEFAULT, "cpu_set_interrupt"))
    return;

  unsigned char jump[5] = {0xe9}; /* jmp rel32 */
  int32_t distance = to - (from + sizeof jump);
  memcpy(jump + 1, &distance, sizeof distance);
  overwrite(from, jump, sizeof jump);
}

/*
 * helper_vmrun delivers an injected interrupt, but also leaves it in exception_index. If the emulator leaves its loop
 * before the next VM exit, the guest gets that interrupt again, even while it has disabled interrupts. This function
 * removes the store from Debian's build of 11.1.4.
 */
__attribute__((constructor)) static void inject_interrupts_once(void) {
  /* The first instruction stores error_code, and the second one exception_index. */
  static const unsigned char stores[] = {0x44, 0x89, 0xab, 0x80, 0x34, 0, 0, 0x89, 0xb3, 0x50, 0xc2, 0xff, 0xff};
  static const unsigned char nop[] = {0x66, 0x0f, 0x1f, 0x44, 0, 0};
  char *vmrun = dlsym(RTLD_DEFAULT, "helper_vmrun");
  char *at = vmrun ? memmem(vmrun, 3072, stores, sizeof stores) : NULL;
  if (at)
    overwrite(at + sizeof stores - sizeof nop, nop, sizeof nop);
  else
    fputs("lab: this build of QEMU is unknown, and may deliver an interrupt twice; see interrupt.c\n", stderr);
}
