# With -setup restart, the guest must keep its memory.
- {fault: state-disk-frozen, on: primary, lasts: 55s}
