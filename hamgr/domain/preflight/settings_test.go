package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestEndJob: the job's name says which command ends it.
func TestEndJob(t *testing.T) {
	for job, want := range map[string]string{
		"copy-vda-libvirt-1-format":   "virsh blockjob web1 vda --abort",
		"commit-sdb-libvirt-2-format": "virsh blockjob web1 sdb --abort",
		"backup-vda-libvirt-1-format": "virsh domjobabort web1",
	} {
		if got := abortCommand("web1", job); got != want {
			t.Errorf("%s: %s, want %s", job, got, want)
		}
	}
}

// TestUnsuited: files as people save them.
func TestUnsuited(t *testing.T) {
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
			t.Errorf("%q: %s, %v", text, got, err)
		}
	}
	if list, err := checkLibvirtSettings(t.TempDir()); len(list) > 0 || err != nil {
		t.Errorf("without a file: %q, %v", list, err)
	}
}

// TestZeroCopy: only a host that has it is told.
func TestZeroCopy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "experimental_zcopytx")
	if got := checkZeroCopy(file); len(got) > 0 {
		t.Errorf("without vhost: %v", got)
	}
	for value, want := range map[string]int{"0\n": 0, "1\n": 1} {
		must(t, os.WriteFile(file, []byte(value), 0o600))
		if got := checkZeroCopy(file); len(got) != want || want > 0 && !strings.Contains(got[0].Advice, "experimental_zcopytx=0") {
			t.Errorf("%q: %v", value, got)
		}
	}
}

func TestSlowKernel(t *testing.T) {
	for release, slow := range map[string]bool{
		"6.12.117+deb13-amd64": false, "5.14.0-503.el9.x86_64": false, "6.17.13": false, "6.18.0-rc1": true, "6.18.2": true, "7.0.0-14-generic": true, "": false,
	} {
		if got := checkKernelRelease(release); (got != nil) != slow || slow && !strings.Contains(got.String(), release) {
			t.Errorf("%q: %v", release, got)
		}
	}
}
