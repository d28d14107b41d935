# In buffer mode, the guest must leave the disk that its checkpoints wait for.
- {fault: disk-slow, on: primary, lasts: 35s}
