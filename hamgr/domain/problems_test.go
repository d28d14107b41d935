package domain

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

var named = regexp.MustCompile(`<([a-zA-Z]+)/?>`)

// TestLibvirtAdvice: a guest without the elements that the reasons name can be protected. libvirt puts some elements back as long as
// there are others.
func TestLibvirtAdvice(t *testing.T) {
	b := newBench(t)
	const name = "dom-advice"
	define := func(xml string) (text string, problems []string) {
		t.Helper()
		b.must(b.h.Define(b.ctx, xml))
		i, err := b.h.Inspect(b.ctx, name)
		b.must(err)
		return i.XML, append(guestxml.Problems(i.Domain), guestxml.VSockProblems(i.Domain)...)
	}
	b.Cleanup(func() { b.undefine(name) })
	for what, change := range map[string][2]string{
		"room for memory": {"<memory ", `<maxMemory slots="4" unit="MiB">1024</maxMemory><memory `},
		"cells":           {"<cpu mode=\"host-model\"></cpu>", `<numatune><memnode cellid="0" mode="preferred" nodeset="0"/></numatune><cpu mode="host-model"><numa><cell id="0" cpus="0" memory="65536"/></numa></cpu>`},
		"locked memory":   {"<os>", `<memoryBacking><locked/></memoryBacking><memtune><hard_limit unit="GiB">1</hard_limit></memtune><os>`},
		"huge pages":      {"<os>", `<memoryBacking><hugepages/></memoryBacking><os>`},
		"vsock":           {"</devices>", `<vsock model="virtio"><cid auto="yes"/></vsock></devices>`},
	} {
		text := strings.Replace(firmwareGuest(t, name), "</name>", "</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid>", 1)
		text = strings.Replace(text, change[0], change[1], 1)
		text, problems := define(text)
		if len(problems) == 0 {
			t.Errorf("%s: there is nothing wrong with %s", what, text)
		}
		t.Logf("%s: %q", what, problems)
		for _, element := range named.FindAllStringSubmatch(strings.Join(problems, " "), -1) {
			text = regexp.MustCompile(`(?s)<`+element[1]+`(\s[^>]*)?(/>|>.*?</`+element[1]+`>)`).ReplaceAllString(text, "")
		}
		if text, problems = define(text); len(problems) > 0 {
			t.Errorf("%s: the advice was followed, and: %q\n%s", what, problems, text)
		}
	}
}

// TestEndJob: the job's name says which command ends it.
func TestEndJob(t *testing.T) {
	for job, want := range map[string]string{
		"copy-vda-libvirt-1-format":   "virsh blockjob web1 vda --abort",
		"commit-sdb-libvirt-2-format": "virsh blockjob web1 sdb --abort",
		"backup-vda-libvirt-1-format": "virsh domjobabort web1",
	} {
		if got := endJob("web1", job); got != want {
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
		list, err := unsuitedIn(dir)
		if got := fmt.Sprint(list); err != nil || len(list) > 1 || (len(list) == 0) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: %s, %v", text, got, err)
		}
	}
	if list, err := unsuitedIn(t.TempDir()); len(list) > 0 || err != nil {
		t.Errorf("without a file: %q, %v", list, err)
	}
}

// FuzzSettings: whatever is in a file, comments in front of it change nothing, and what is read can be read again.
func FuzzSettings(f *testing.F) {
	f.Add("a = 1\nb = \"x\" # c\r\nc = [\n 'y', 2\n]\n\ufeffd=\"\"\"\n\"\"\"")
	f.Fuzz(func(t *testing.T, text string) {
		got := settings(text)
		var again strings.Builder
		for name, value := range got {
			again.WriteString("# " + name + "\n\t" + name + "=" + value + "\r\n")
		}
		if second := settings(again.String()); !maps.Equal(got, second) {
			t.Errorf("%q, and then %q", got, second)
		}
	})
}

// TestZeroCopy: only a host that has it is told.
func TestZeroCopy(t *testing.T) {
	file := filepath.Join(t.TempDir(), "experimental_zcopytx")
	if got := zeroCopy(file); len(got) > 0 {
		t.Errorf("without vhost: %v", got)
	}
	for value, want := range map[string]int{"0\n": 0, "1\n": 1} {
		must(t, os.WriteFile(file, []byte(value), 0o600))
		if got := zeroCopy(file); len(got) != want || want > 0 && !strings.Contains(got[0].Advice, "experimental_zcopytx=0") {
			t.Errorf("%q: %v", value, got)
		}
	}
}

func TestSlowKernel(t *testing.T) {
	for release, slow := range map[string]bool{
		"6.12.117+deb13-amd64": false, "5.14.0-503.el9.x86_64": false, "6.17.13": false, "6.18.0-rc1": true, "6.18.2": true, "7.0.0-14-generic": true, "": false,
	} {
		if got := slowKernel(release); (got != nil) != slow || slow && !strings.Contains(got.Text, release) {
			t.Errorf("%q: %v", release, got)
		}
	}
}
