package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestUnsuitableSettings checks that risky settings are found in the forms in which people write them.
func TestUnsuitableSettings(t *testing.T) {
	for text, want := range map[string]string{
		"": "", "# lock_manager = \"lockd\"\n": "", "#lock_manager = \"lockd\" ; lock_manager = \"lockd\"\n": "", "lock_manager = \"nop\"": "",
		"lock_manager = \"lockd\"\n":                                   `lock_manager = "lockd"`,
		"\ufeffuser = \"root\"\r\n\tlock_manager='sanlock'\t# NFS\r\n": "lock_manager = 'sanlock'",
		"lock_manager=\"\"\"lockd\"\"\"":                               "lockd",
		"cgroup_device_acl = [\r\n  \"/dev/null\", # lock_manager = \"lockd\"\n \"/dev/kvm\"\n]\nlock_manager = \"lockd\"": `"lockd"`,
		"user = root\nlock_manager = \"lockd\"":                                     `"lockd"`,
		"namespaces = []; lock_manager = \"lockd\"":                                 `"lockd"`,
		"lock_manager = \"nop\"\nlock_manager = \"lockd\"":                          "",
		"auto_shutdown_try_save = \"none\"\nauto_shutdown_poweroff = \"transient\"": "auto_shutdown_poweroff",
		"auth_unix_rw = \"sasl\"":                                                   "auth_unix_rw",
		"auto_shutdown_restore = 1\ndynamic_ownership = 0\nremember_owner = 0":      "",
	} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, confFiles[len(text)%len(confFiles)]), []byte(text), 0o600))
		list, err := checkLibvirtSettings(dir)
		if got := fmt.Sprint(list); err != nil || len(list) > 1 || (len(list) == 0) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: got %s (%v), want %q", text, got, err, want)
		}
	}
	if list, err := checkLibvirtSettings(t.TempDir()); len(list) > 0 || err != nil {
		t.Errorf("got %q (%v) without a file, want no warning", list, err)
	}
}

func TestLockRiskNeedsALockManagerAndADisk(t *testing.T) {
	const disk = "<disk type='file'><source file='/a.raw'/><target dev='vda'/></disk>"
	for _, c := range []struct {
		setting, devices string
		want             int
	}{
		{`lock_manager = "lockd"`, disk, 1}, {`lock_manager = "lockd"`, "", 0}, {`auth_unix_rw = "sasl"`, disk, 0},
	} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "qemu.conf"), []byte(c.setting), 0o600))
		if got := lockRisk(dir, virt.Info{Domain: domainFromXML(t, "<devices>"+c.devices+"</devices>")}); len(got) != c.want {
			t.Errorf("got %q, want %+v", got, c)
		}
	}
}

func TestUnreadableSettingsMayLockDisks(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "qemu.conf"), 0o700))
	domain := domainFromXML(t, "<devices><disk type='file'><source file='/a.raw'/><target dev='vda'/></disk></devices>")
	if got := lockRisk(dir, virt.Info{Domain: domain}); !strings.Contains(got.String(), "cannot tell") {
		t.Errorf("got %q, want an unknown risk", got)
	}
}

func TestOnlyReadableHooksAreCompared(t *testing.T) {
	usual := hooks.Dir
	hooks.Dir = t.TempDir()
	t.Cleanup(func() { hooks.Dir = usual })
	must(t, os.Symlink("qemu.d", filepath.Join(hooks.Dir, "qemu.d")))
	path, seen := filepath.Join(hooks.Dir, "qemu"), map[string]bool{}
	for _, script := range []string{"exit 0", "exit 1"} {
		must(t, os.WriteFile(path, []byte(script), 0o755))
		got := hookFingerprints()
		if len(got) != 1 || got["hook "+path] == "" || seen[got["hook "+path]] {
			t.Errorf("%s: got %v, want only a new fingerprint for %s", script, got, path)
		}
		seen[got["hook "+path]] = true
	}
}
