# The link returns before hamgr reacts.
- {fault: link-lost, on: primary, lasts: 2s}
