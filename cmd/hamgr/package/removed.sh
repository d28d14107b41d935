#!/bin/sh
# After the package was removed. Only "apt purge" takes what hamgr has written itself, by name. Disks stay: a guest may run from them. So do copies of keys.
if [ "$1" = purge ]; then
  for file in authority.crt authority.key node.crt node.key heartbeat.key tokens.json tokens.json.lock cluster.yaml; do
    rm -f "/var/lib/hamgr/identity/$file"
  done
  rm -rf /var/lib/hamgr/raft /var/lib/hamgr/node-id /var/lib/hamgr/node-id.new* /var/lib/hamgr/failovers.json /var/lib/hamgr/settings.yaml /var/lib/hamgr/address.yaml /var/lib/hamgr/disks/definitions /var/lib/hamgr/disks/newest /var/lib/hamgr/settings.yaml*
  rm -f /var/lib/hamgr/connections/????????-????-????-????-???????????? /var/lib/hamgr/images/????????-????-????-????-???????????? # notes; people may keep files there
  [ -e /var/lib/hamgr/hamgr ] || rm -f /var/lib/hamgr/guests.json # remove.sh has left both for guests that wait
  rm -f /var/lib/hamgr/second-addrs.json /var/lib/hamgr/machine.yaml /var/lib/hamgr/own-images-recorded /var/lib/hamgr/released/????????-????-????-????-????????????
  rm -f /var/lib/hamgr/handovers/????????-????-????-????-????????????
  grep -sL '"mixed":true' /var/lib/hamgr/disks/own/* | xargs -r rm -f # The other records mark half-merged images.
  getent group hamgr >/dev/null && groupdel hamgr
  sed -i '\|libvirt-qemu\.d/hamgr|d' /etc/apparmor.d/local/abstractions/libvirt-qemu 2>/dev/null
  find /var/lib/hamgr /etc/hamgr -depth -type d -empty -delete 2>/dev/null
  [ ! -d /var/lib/hamgr/disks ] || echo "Keeping /var/lib/hamgr/disks, which may hold the only copy of a guest." >&2
  find /var/lib/hamgr/disks -type l -lname '*.hamgr/*' -printf 'Keeping %l, to which %p links.\n' >&2 2>/dev/null
fi
if [ "$1" = purge ] || [ "$1" = 0 ]; then # libvirt's files for trial loads and stand-ins; a power failure can leave the directories.
  rm -f /var/log/libvirt/qemu/hamgr-rehearsal.log* /var/log/libvirt/qemu/hamgr-disks-????????-????-????-????-????????????.log* /var/log/swtpm/libvirt/qemu/hamgr-rehearsal-swtpm.log*
  rm -f /var/log/libvirt/qemu/hamgr-test-????????-????-????-????-????????????.log* /var/log/swtpm/libvirt/qemu/hamgr-test-????????-????-????-????-????????????-swtpm.log*
  rm -rf /var/lib/libvirt/qemu/domain-*-hamgr-rehearsal
  for dir in /var/lib/libvirt/qemu/domain-*-hamgr-test-????????-; do # libvirt shortens the name, so a running guest can have it too.
    ls /run/libvirt/qemu/"${dir#*/domain-*-}"*.pid >/dev/null 2>&1 || rm -rf "$dir"
  done
fi
if [ "$1" = 0 ] && selinuxenabled 2>/dev/null; then # rpm, and no upgrade
  semodule -r hamgr || true
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
exit 0
