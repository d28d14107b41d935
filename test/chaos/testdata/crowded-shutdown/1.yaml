# These four runs gather guests on one host, and shut it down. They need three guests; see test/README.md.
- {fault: guest-backed-up, on: other, guest: g3, which: 51, lasts: 1.049s}
- {after: 707ms, fault: power-off, on: primary, guest: g3, which: 58, lasts: 4.373s}
