package hostcheck

import (
	"errors"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hamgr/hamgr/qmp/colo"
)

func TestKernel(t *testing.T) {
	type files map[string]string
	for _, c := range []struct {
		files files
		want  string // the name of the warning
	}{
		{files{}, ""},
		{files{swapsFile: "Filename Type Size"}, ""},
		{files{swapsFile: "Filename Type Size\n/dev/sda2 partition 1024"}, "swap"},
		{files{thpFile: "[always] madvise never", shmemTHPFile: "advise [never] deny"}, "huge pages"},
		{files{thpFile: "always [madvise] never", shmemTHPFile: "advise never [deny]"}, "huge pages"},
		{files{thpFile: "[always] madvise never", shmemTHPFile: "[advise] never deny"}, ""},
		{files{thpFile: "always madvise [never]", shmemTHPFile: "advise [never] deny"}, ""},
		{files{releaseFile: "5.14.0-503.el9.x86_64", holdoffFile: "25000"}, "kernel"},
		{files{releaseFile: "6.10.1", holdoffFile: "0"}, "kernel"},
		{files{releaseFile: "6.1.0-28-amd64", holdoffFile: "1"}, ""},
		{files{releaseFile: "6.11.0"}, ""},
		{files{releaseFile: "7.0.0"}, ""},
	} {
		root, got := fstest.MapFS{}, ""
		for name, text := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		for _, r := range Kernel(root, true) {
			if got += r.Name; !r.OK || r.Advice == "" {
				t.Errorf("got %+v, want a warning", r)
			}
		}
		if got != c.want {
			t.Errorf("%v: got %q, want %q", c.files, got, c.want)
		}
		if c.want == "kernel" && len(Kernel(root, false)) > 0 {
			t.Errorf("%v: got a warning without KVM", c.files)
		}
	}
	if rows := Kernel(fstest.MapFS{swapsFile + "/a-directory": {}}, false); len(rows) != 1 || !rows[0].Unknown {
		t.Errorf("unreadable file: got %+v, want an unknown result", rows)
	}
}

func TestQEMU(t *testing.T) {
	if r := QEMU(colo.Report{OK: true, Version: "11.1.4"}, nil, true); !r.OK || r.Advice != "" {
		t.Errorf("with COLO: got %+v, want success", r)
	}
	r := QEMU(colo.Report{Version: "9.1.0", Missing: "built without COLO"}, nil, true)
	if !r.OK || !strings.Contains(r.Advice, "--mode restart") {
		t.Errorf("without COLO: got %+v, want a warning that names restart mode", r)
	}
	for _, err := range []error{nil, errors.New("no emulator")} {
		if r := QEMU(colo.Report{Missing: "does not start"}, err, true); r.OK {
			t.Errorf("without a working QEMU: got %+v, want a failure", r)
		}
	}
}

func TestLibvirt(t *testing.T) {
	for version, want := range map[uint32]bool{8_000_000: false, 8_001_000: false, 8_002_000: true, 11_003_000: true} {
		if got := Libvirt(version); got.OK != want || !want && !strings.Contains(got.Advice, "8.2") {
			t.Errorf("version %d: got %+v, want OK to be %t", version, got, want)
		}
	}
}

func TestESPAdvice(t *testing.T) {
	const unblocked = "run modprobe -a esp4"
	for text, want := range map[string]string{
		"install rxrpc /bin/false\ninstall esp4 /bin/false\n": "/etc/modprobe.d/local.conf blocks esp4",
		"blacklist esp6":            "/etc/modprobe.d/local.conf blocks esp6",
		"# install esp4 /bin/false": unblocked,
		"blacklist esp4_offload":    unblocked,
	} {
		got := ESPAdvice(fstest.MapFS{"etc/modprobe.d/local.conf": {Data: []byte(text)}})
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
