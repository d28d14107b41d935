# These two runs return a guest to an image that QEMU has not closed. They need one guest and three hosts.
- {fault: storage-power-cut, on: primary, lasts: 5s}
