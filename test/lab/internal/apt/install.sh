#!/bin/sh
# Installs the packages that this machine lacks. Each argument names a group:
#
#   build    the compiler and headers
#   lab      the tools that build and run test hosts
#   test     the programs that "make test" calls
#   ansible  the programs that "make test-install" calls
#
# BIN is the directory for programs that are unpacked instead of installed. Tests set HAMGR_INSTALL_ROOT to a directory
# that replaces / when the script looks for files.
set -eu
root=${HAMGR_INSTALL_ROOT:-} bin=${BIN:-out/bin}
keyrings=$root/usr/share/keyrings
packages='' needs_lab='' needs_browser='' needs_promtool=''
export DEBIAN_FRONTEND=noninteractive

fail() { echo "$*" >&2; exit 1; }
have() { command -v "$1" >/dev/null; }
want() { case "$packages " in *" $1 "*) ;; *) packages="$packages $1" ;; esac; }
available() { LC_ALL=C apt-cache policy "$1" | grep -q 'Candidate: [0-9]'; }

find_missing() {
  case $1 in
  build)
    have gcc || { want gcc; want libc6-dev; }
    have pkg-config || want pkg-config
    [ -e "$root/usr/include/libvirt/libvirt.h" ] || want libvirt-dev
    ;;
  lab)
    needs_lab=yes
    have gcc || { want gcc; want libc6-dev; }
    have ip || want iproute2
    have debootstrap || want debootstrap
    have mmdebstrap || want mmdebstrap
    have qemu-img || want qemu-utils
    # Without the keyring and gpgv, debootstrap cannot verify what it downloads.
    [ -e "$keyrings/debian-archive-keyring.gpg" ] || want debian-archive-keyring
    have_current_key || want debian-archive-keyring
    have gpgv || want gpgv
    [ -e "$root/etc/ssl/certs/ca-certificates.crt" ] || want ca-certificates
    ;;
  test)
    have nft || want nftables
    have mkfs.xfs || want xfsprogs
    have mkfs.btrfs || want btrfs-progs
    have promtool || [ -x "$bin/promtool" ] || needs_promtool=yes
    have chromium-headless-shell || have chromium || needs_browser=yes
    ;;
  ansible)
    have ansible-playbook || want ansible-core
    have ssh-keygen || want openssh-client
    ;;
  *) fail "unknown group of packages: $1" ;;
  esac
}

check_machine() {
  ID='' ID_LIKE='' PRETTY_NAME='an unknown system'
  # shellcheck source=/dev/null
  [ ! -r "$root/etc/os-release" ] || . "$root/etc/os-release"
  case " $ID $ID_LIKE " in
  *" debian "* | *" ubuntu "*) ;;
  *)
    [ -z "$needs_lab" ] || fail "The demo and the test hosts need Debian or Ubuntu, but this machine runs $PRETTY_NAME." \
      "Nothing was installed. Use a virtual machine with Debian or Ubuntu, or run \"make test-unit\"."
    fail "Packages are installed automatically only on Debian and Ubuntu, but this machine runs $PRETTY_NAME." \
      "Install your distribution's equivalents of:$packages"
    ;;
  esac
  [ -z "$needs_lab" ] || [ "$(uname -m)" = x86_64 ] ||
    fail "The demo and the test hosts need an x86_64 machine, but this one is $(uname -m). Nothing was installed."
}

# Ubuntu offers Chromium only as a snap, which this script does not install.
choose_browser() {
  for browser in chromium-headless-shell chromium; do
    if available $browser; then want $browser; return; fi
  done
  case " $ID $ID_LIKE " in
  *" ubuntu "*) ;;
  *) fail "apt offers no package chromium. Check the output of \"apt-get update\"." ;;
  esac
  have google-chrome ||
    echo "apt offers no Chromium, so the dashboard's browser tests will be skipped. To run them, install Chromium or Google Chrome."
}

# Debian 12 ships promtool only with Prometheus, whose package would start a server.
unpack_promtool() (
  echo "fetching promtool"
  mkdir -p "$bin"
  cd "$bin"
  trap 'rm -f prometheus_*.deb promtool.new' EXIT
  apt-get -q -o APT::Sandbox::User=root download prometheus
  dpkg-deb --fsys-tarfile prometheus_*.deb | tar -xO ./usr/bin/promtool >promtool.new
  chmod +x promtool.new
  mv promtool.new promtool
)

install_missing() {
  [ "$(id -u)" = 0 ] ||
    fail "Run this command as root, so that it can install:$packages${needs_browser:+ chromium}${needs_promtool:+ promtool}"
  # One broken source must not keep apt from using the others.
  apt-get -q update || echo "apt-get update failed; continuing with the package lists that apt has" >&2

  [ -z "$needs_browser" ] || choose_browser
  if [ -n "$needs_promtool" ] && available promtool; then
    want promtool
    needs_promtool=''
  fi
  if [ -n "$packages" ]; then
    echo "installing$packages"
    # shellcheck disable=SC2086
    apt-get -q -o DPkg::Lock::Timeout=600 install -y --no-install-recommends $packages ||
      fail "apt could not install:$packages. On Ubuntu, some of them need the \"universe\" component."
  fi
  [ -z "$needs_promtool" ] || unpack_promtool
}

# The test hosts run Debian 13, whose archive is signed with the keys of Debian 12 and 13.
have_current_key() {
  for key in "$keyrings"/debian-archive-bookworm-automatic.* "$keyrings"/debian-archive-trixie-automatic.*; do
    [ ! -e "$key" ] || return 0
  done
  return 1
}

check_keyring() {
  have_current_key || fail "This machine's debian-archive-keyring is too old to verify Debian 13." \
    "Install the package from https://packages.debian.org/trixie/debian-archive-keyring, and try again."
}

for group; do find_missing "$group"; done
missing=$packages$needs_browser$needs_promtool
[ -z "$missing$needs_lab" ] || check_machine
[ -z "$missing" ] || install_missing
[ -z "$needs_lab" ] || check_keyring
