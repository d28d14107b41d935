package lab

import (
	"context"
	"io"
	"path/filepath"
)

// openVSwitchRecipe unpacks Open vSwitch and the libraries that this machine lacks. Installing it would start its
// services. The recipe keeps its own package lists, so that it does not wait for another apt-get.
const openVSwitchRecipe = `set -eu
root=$2
mkdir -p "$root/apt/partial" "$root/apt/lists/partial"
get() { apt-get -q -o Debug::NoLocking=true -o APT::Sandbox::User=root -o Dir::State::Lists="$root/apt/lists" -o Dir::Cache::archives="$root/apt" "$@"; }
get update
get install -y --reinstall --download-only --no-install-recommends openvswitch-switch openvswitch-common
for deb in "$root"/apt/*.deb; do dpkg-deb -x "$deb" "$root"; done
rm -rf "$root/apt" "$root/usr/share/doc" "$root/usr/share/man"
`

var openVSwitchTree = tree{name: "openvswitch", what: "Open vSwitch, once (a few seconds)", recipe: openVSwitchRecipe}

// OpenVSwitch is an unpacked copy of Open vSwitch on this machine.
type OpenVSwitch struct{ Root string }

// PrepareOpenVSwitch downloads Open vSwitch, unless it is cached.
func PrepareOpenVSwitch(ctx context.Context, progress io.Writer) (OpenVSwitch, error) {
	root, err := openVSwitchTree.get(ctx, progress)
	return OpenVSwitch{root}, err
}

// Env returns the environment in which Open vSwitch's programs run and write all their files to dir.
func (o OpenVSwitch) Env(path, dir string) map[string]string {
	in := func(name string) string { return filepath.Join(o.Root, name) }
	return map[string]string{
		"PATH":            in("usr/bin") + ":" + in("usr/sbin") + ":" + in("usr/lib/openvswitch-switch") + ":" + path,
		"LD_LIBRARY_PATH": in("usr/lib/x86_64-linux-gnu"),
		"OVS_RUNDIR":      dir, "OVS_LOGDIR": dir, "OVS_DBDIR": dir, "OVS_SYSCONFDIR": dir,
		"OVS_PKGDATADIR": in("usr/share/openvswitch"),
	}
}
