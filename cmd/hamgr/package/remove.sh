#!/bin/sh
# Before the package is removed. An upgrade (deb: "upgrade", rpm: 1) leaves hamgr running.
# The cluster ends the protection of this host's guests, if it answers. What is left of it is taken back without the cluster.

# release lets this host's guests go. A witness has none, and no such command.
release() { ! hamgr release --help >/dev/null 2>&1 || hamgr release --all "$@" </dev/null; }

case "$1" in
  remove | 0)
    release --leave || true
    if [ -d /run/systemd/system ]; then
      systemctl disable --now hamgr.service || true
      systemctl stop hamgr-guests.service 2>/dev/null || true # The guests keep running. A witness lacks this unit.
    fi
    # A daemon that was killed has left its routing rules for the second network.
    for family in -4 -6; do
      for table in $(ip $family rule 2>/dev/null | sed -n 's/.* lookup \(7400[0-9]\{5\}\).*/\1/p'); do
        ip $family rule del table "$table" || true
        ip $family route flush table "$table" 2>/dev/null || true
      done
    done
    if ! release --removed; then
      # A guest may run on another host. Only an operator can find out, and needs the command afterwards.
      cp "$(command -v hamgr)" /var/lib/hamgr/hamgr &&
        echo "These guests are off or isolated from the network. To release them, run /var/lib/hamgr/hamgr release, then delete that file." >&2
    fi
    ;;
esac
