#!/bin/sh
# updates.sh check|installed|install [qemu]
#
# check and installed print a line "needs: ..." for each reason to reboot. Only check looks for updates, and also prints
# "qemu: VERSION" if QEMU is among them. install installs the updates.
# QEMU and the guests' firmware are held back unless qemu is given.
set -eu
export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
action=$1 qemu=${2:-}

# pending prints the name and the new version of each package that has an update.
if command -v apt-get >/dev/null; then
  kept=
  [ -n "$qemu" ] || kept=$(dpkg-query -W -f '${db:Status-Status} ${Package}=${Version}\n' 'qemu-*' ovmf 'ovmf-*' seabios 'ipxe-qemu*' 2>/dev/null | sed -n 's/^installed //p')
  # shellcheck disable=SC2086 # a list of packages
  upgrade() { apt-get -q -o DPkg::Lock::Timeout=600 -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@" --with-new-pkgs upgrade $kept; }
  pending() { apt-get -qq -o APT::Update::Error-Mode=any update >&2 && plan=$(upgrade -s) && echo "$plan" | sed -n 's/^Inst \([^ ]*\) [^(]*(\([^ ]*\) .*/\1 \2/p'; }
  outdated() { test -e /run/reboot-required; }
elif command -v dnf >/dev/null; then
  kept='--exclude=qemu*,edk2-ovmf*,seabios*,seavgabios*,ipxe-roms-qemu*'
  [ -z "$qemu" ] || kept=--refresh
  upgrade() { dnf -q "$kept" "$@" upgrade; }
  pending() { plan=$(dnf -q "$kept" check-update) || [ $? = 100 ] && echo "$plan" | awk 'NF == 3 {print $1, $2}'; }
  outdated() { dnf needs-restarting -r 2>/dev/null | grep -q 'Reboot is required'; }
elif [ "$action" = installed ]; then
  outdated() { test -e /run/reboot-needed; }
else
  echo "updates are supported only with apt and dnf; install them yourself, and pass -e hamgr_update=false" >&2
  exit 1
fi

if [ "$action" = install ]; then
  upgrade -y
  exit
fi
if [ "$action" = check ]; then
  packages=$(pending)
  [ -z "$packages" ] || echo "needs: updates of $(echo "$packages" | cut -d' ' -f1 | paste -sd' ')"
  echo "$packages" | sed -nE 's/^qemu-(system-x86|kvm)(-core)?(\.[^ ]*)? ([0-9]+:)?([0-9]+(\.[0-9]+)*).*/qemu: \5/p' | head -n 1
fi
! outdated || echo "needs: a package has asked for a reboot"
booted=$(awk '/^btime/ {print $2}' /proc/stat)
[ -z "$(find /boot -maxdepth 1 -name 'vmlinuz-*' -newerct "@$booted" 2>/dev/null)" ] || echo "needs: a kernel was installed since it booted"
