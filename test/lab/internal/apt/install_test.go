package apt

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

const (
	debian = "ID=debian"
	ubuntu = "ID=ubuntu\nID_LIKE=debian"
	fedora = "ID=fedora\nPRETTY_NAME='Fedora Linux 43'"

	keyring    = "usr/share/keyrings/debian-archive-keyring.gpg"
	currentKey = "usr/share/keyrings/debian-archive-bookworm-automatic.gpg"
	buildFiles = "bin/gcc bin/pkg-config usr/include/libvirt/libvirt.h "
	labFiles   = "bin/gcc bin/ip bin/debootstrap bin/mmdebstrap bin/qemu-img bin/gpgv etc/ssl/certs/ca-certificates.crt "
	testFiles  = "bin/nft bin/mkfs.xfs bin/mkfs.btrfs "
)

// fakeAptGet logs each call. Installing the keyring creates a current key.
const fakeAptGet = `#!/bin/sh
case "$*" in
*update) echo update >>ROOT/calls; [ ! -e ROOT/broken-source ] ;;
*download*) echo download >>ROOT/calls; : >prometheus_1.deb ;;
*) echo "${*}" | sed 's/.*recommends/install/' >>ROOT/calls
   case "$*" in *keyring*) mkdir -p ROOT/usr/share/keyrings; [ -e ROOT/old-keys ] || : >ROOT/` + currentKey + ` ;; esac
   [ ! -e ROOT/no-universe ] ;;
esac`

// imitateMachine makes install.sh see only the given files and programs, and a fake apt that offers some packages.
func imitateMachine(t *testing.T, release, files, offered string) (root string) {
	root = t.TempDir()
	for name, text := range map[string]string{
		"etc/os-release": release,
		"bin/apt-get":    fakeAptGet,
		"bin/apt-cache": "#!/bin/sh\ncase ' " + offered +
			` ' in *" $2 "*) v=1.0 ;; esac; echo "  Candidate: ${v:-(none)}"`,
		"bin/id":       "#!/bin/sh\n[ -e ROOT/not-root ] && echo 1000 || echo 0",
		"bin/uname":    "#!/bin/sh\n[ -e ROOT/arm ] && echo aarch64 || echo x86_64",
		"bin/dpkg-deb": "#!/bin/sh\ntar -cC ROOT/prometheus ./usr/bin/promtool",

		"prometheus/usr/bin/promtool": "",
	} {
		write(t, root, name, text)
	}
	for name := range strings.FieldsSeq(files) {
		write(t, root, name, "")
	}
	for _, name := range []string{"sh", "grep", "sed", "mkdir", "tar", "chmod", "mv", "rm"} {
		path, err := exec.LookPath(name)
		check.Must(t, err)
		check.Must(t, os.Symlink(path, filepath.Join(root, "bin", name)))
	}

	t.Setenv("PATH", filepath.Join(root, "bin"))
	t.Setenv("HAMGR_INSTALL_ROOT", root)
	t.Setenv("BIN", filepath.Join(root, "out"))
	return root
}

func TestInstallScript(t *testing.T) {
	const browsers = "chromium chromium-headless-shell"
	for _, c := range []struct {
		name, release, groups, files, offered string
		wantCalls, wantOutput                 string
		wantFailure                           bool
	}{
		{
			name: "nothing is missing", release: debian, groups: "build lab test",
			files: buildFiles + labFiles + testFiles + keyring + " " + currentKey + " bin/chromium out/promtool",
		},
		{
			name: "an empty machine", release: debian, groups: "build lab ansible",
			wantCalls: "update\ninstall gcc libc6-dev pkg-config libvirt-dev iproute2 debootstrap mmdebstrap " +
				"qemu-utils debian-archive-keyring gpgv ca-certificates ansible-core openssh-client",
		},
		{
			name: "Ubuntu lacks the keyring", release: ubuntu, groups: "lab", files: labFiles,
			wantCalls: "update\ninstall debian-archive-keyring",
		},
		{
			name: "a broken source", release: debian, groups: "lab", files: labFiles + "broken-source",
			wantCalls: "update\ninstall debian-archive-keyring", wantOutput: "update failed",
		},
		{
			name: "a package is not offered", release: ubuntu, groups: "lab", files: labFiles + "no-universe",
			wantCalls: "update\ninstall debian-archive-keyring", wantOutput: "universe", wantFailure: true,
		},
		{
			name: "an old keyring is upgraded", release: debian, groups: "lab", files: labFiles + keyring,
			wantCalls: "update\ninstall debian-archive-keyring",
		},
		{
			name: "apt has only an old keyring", release: ubuntu, groups: "lab", files: labFiles + keyring + " old-keys",
			wantCalls: "update\ninstall debian-archive-keyring", wantOutput: "too old", wantFailure: true,
		},
		{
			name: "promtool has a package", release: debian, groups: "test", offered: browsers + " promtool",
			wantCalls: "update\ninstall nftables xfsprogs btrfs-progs chromium-headless-shell promtool",
		},
		{
			name: "promtool is unpacked", release: debian, groups: "test", files: testFiles, offered: "chromium",
			wantCalls: "update\ninstall chromium\ndownload",
		},
		{
			name: "Ubuntu has no browser", release: ubuntu, groups: "test", files: testFiles + "bin/promtool",
			wantCalls: "update", wantOutput: "browser tests will be skipped",
		},
		{
			name: "Debian must have a browser", release: debian, groups: "test", files: testFiles + "bin/promtool",
			wantCalls: "update", wantOutput: "no package chromium", wantFailure: true,
		},
		{name: "Fedora can build", release: fedora, groups: "build", files: buildFiles},
		{
			name: "Fedora lacks the headers", release: fedora, groups: "build", files: "bin/gcc bin/pkg-config",
			wantOutput: "equivalents of: libvirt-dev", wantFailure: true,
		},
		{
			name: "Fedora has no lab", release: fedora, groups: "build lab",
			wantOutput: "need Debian or Ubuntu, but this machine runs Fedora Linux 43", wantFailure: true,
		},
		{name: "ARM has no lab", release: debian, groups: "lab", files: "arm", wantOutput: "aarch64",
			wantFailure: true},
		{name: "not root", release: debian, groups: "build", files: "not-root", wantOutput: "as root",
			wantFailure: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := imitateMachine(t, c.release, c.files, c.offered)
			args := append([]string{"-c", installScript, "install.sh"}, strings.Fields(c.groups)...)
			out, err := exec.CommandContext(t.Context(), "sh", args...).CombinedOutput()
			if (err != nil) != c.wantFailure || !strings.Contains(string(out), c.wantOutput) {
				t.Errorf("got %q and error %v, want %q and failure %v", out, err, c.wantOutput, c.wantFailure)
			}

			calls, _ := os.ReadFile(filepath.Join(root, "calls"))
			if got := strings.TrimSpace(string(calls)); got != c.wantCalls {
				t.Errorf("got calls %q, want %q", got, c.wantCalls)
			}
			if strings.HasSuffix(c.wantCalls, "download") {
				if got, _ := filepath.Glob(root + "/out/*"); len(got) != 1 || filepath.Base(got[0]) != "promtool" {
					t.Errorf("got files %q, want only promtool", got)
				}
			}
		})
	}
}

func TestInstallLabToolsReportsTheCause(t *testing.T) {
	imitateMachine(t, fedora, "", "")
	err := InstallLabTools(t.Context(), io.Discard)
	if want := "need Debian or Ubuntu"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
}
