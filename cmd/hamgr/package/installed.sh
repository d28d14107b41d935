#!/bin/sh
# After an installation, and after an upgrade. The old program runs on until an operator restarts it:
# systemctl restart hamgr.
# Members of the group may look (hamgr status), and order nothing.
getent group hamgr >/dev/null || groupadd --system hamgr

# AppArmor: Debian 12's libvirt does not read the directory of the rules.
abstraction=/etc/apparmor.d/abstractions/libvirt-qemu
local=/etc/apparmor.d/local/abstractions/libvirt-qemu
if [ -f $abstraction ] && ! grep -qs 'libvirt-qemu\.d' $abstraction $local; then
  mkdir -p "${local%/*}"
  echo 'include if exists <abstractions/libvirt-qemu.d/hamgr>' >> $local
fi

# Guests that run already get the new rules, too.
profiles=/sys/kernel/security/apparmor/profiles
if [ -r $profiles ]; then
  for p in $(sed -n 's/^\(libvirt-[0-9a-f-]*\) (.*/\1/p' $profiles); do
    apparmor_parser -r "/etc/apparmor.d/libvirt/$p" || true
  done
fi

# SELinux: the rules, and the label of the disks' directories. Files that are in use have the label of their guest.
module=/usr/share/selinux/packages/hamgr.cil
if [ -f $module ] && selinuxenabled 2>/dev/null; then
  semodule -i $module || true
  find /var/lib/hamgr/disks -type d -exec restorecon {} + || true
fi

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi

if [ ! -e /var/lib/hamgr/identity/node.crt ]; then
  echo "hamgr is installed. Next: run hamgr cluster init on the first host. It prints the command for the others."
fi
