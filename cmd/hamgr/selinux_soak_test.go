//go:build soak

package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

// selinuxScript compiles Debian's reference policy together with hamgr's module, and prints what a guest may do with a
// symbolic link in disk_dir. Only Fedora's policy declares the type of unconfined services.
const selinuxScript = `set -e
apt-get -qq -o APT::Sandbox::User=root download selinux-policy-default secilc checkpolicy policycoreutils libsepol2
for p in *.deb; do dpkg-deb -x "$p" .; done
export LD_LIBRARY_PATH=$(echo "$PWD"/lib/*-gnu "$PWD"/usr/lib/*-gnu | tr ' ' :)
for m in usr/share/selinux/default/*.pp.bz2; do bunzip2 <"$m" | usr/libexec/selinux/hll/pp >"${m##*/}.cil"; done
echo '(type unconfined_service_t)' >fedora.cil
usr/bin/secilc -N -m -M true -o policy -f contexts *.cil "$1"
printf '2\nsystem_u:system_r:svirt_t:s0\n2\nsystem_u:object_r:virt_image_t:s0\nq\n' | usr/bin/checkpolicy -M -d -b policy >sids
set -- $(grep -o 'sid [0-9]*' sids | cut -d' ' -f2)
printf '2\nsystem_u:system_r:svirt_t:s0\n2\nsystem_u:object_r:virt_image_t:s0\n0\n%s\n%s\nlnk_file\nq\n' "$1" "$2" |
	usr/bin/checkpolicy -M -d -b policy | grep -o 'allowed {.*}'`

// No test host can enforce SELinux, so this test asks the compiled policy.
func TestSELinuxLetsGuestsFollowLinksToPools(t *testing.T) {
	module, err := filepath.Abs("package/hamgr.cil")
	check.Must(t, err)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", selinuxScript, "sh", module)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	allowed := string(out)
	if err != nil || !strings.Contains(allowed, " read ") || strings.Contains(allowed, " write ") {
		t.Errorf("got %s (%v), want read access only", out, err)
	}
}
