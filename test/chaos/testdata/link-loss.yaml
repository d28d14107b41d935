# With -setup unmigratable, the guest must wait for the link instead of rebooting.
- {fault: link-lost, on: primary, lasts: 9s}
