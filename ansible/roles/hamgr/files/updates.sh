#!/bin/sh
# updates.sh check|installed|install [qemu]
#
# check and installed print a line "needs: ..." for each reason to reboot; only check looks for updates. install installs them.
# QEMU and the guests' firmware stay as they are unless qemu is given: a replica needs the same versions as its guest.
set -eu
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
action=$1 qemu=${2:-}

if command -v apt-get >/dev/null; then
  kept=
  [ -n "$qemu" ] || kept=$(dpkg-query -W -f '${db:Status-Status} ${Package}=${Version}\n' 'qemu-*' ovmf 'ovmf-*' seabios 'ipxe-qemu*' 2>/dev/null | sed -n 's/^installed //p')
  # shellcheck disable=SC2086 # a list of packages
  upgrade() { apt-get -q -o DPkg::Lock::Timeout=600 -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@" --with-new-pkgs upgrade $kept; }
  pending() { apt-get -qq -o APT::Update::Error-Mode=any update >&2 && plan=$(upgrade -s) && echo "$plan" | sed -n 's/^Inst \([^ ]*\) .*/\1/p'; }
  outdated() { test -e /run/reboot-required; }
else
  kept='--exclude=qemu*,edk2-ovmf*,seabios*,seavgabios*,ipxe-roms-qemu*'
  [ -z "$qemu" ] || kept=--refresh
  upgrade() { dnf -q "$kept" "$@" upgrade; }
  pending() { plan=$(dnf -q "$kept" check-update) || [ $? = 100 ] && echo "$plan" | awk 'NF == 3 {print $1}'; }
  outdated() { dnf needs-restarting -r 2>/dev/null | grep -q 'Reboot is required'; }
fi

if [ "$action" = install ]; then
  upgrade -y
  exit
fi
if [ "$action" = check ]; then
  packages=$(pending)
  [ -z "$packages" ] || echo "needs: updates of" $packages
fi
! outdated || echo "needs: a package has asked for a reboot"
booted=$(awk '/^btime/ {print $2}' /proc/stat)
[ -z "$(find /boot -maxdepth 1 -name 'vmlinuz-*' -newerct "@$booted" 2>/dev/null)" ] || echo "needs: a kernel was installed since it booted"
