package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// rollingUpdate updates QEMU and the firmware with the playbook, under a UEFI guest in mode buffer.
func (s *scenario) rollingUpdate(ctx context.Context) error {
	before, err := s.row(ctx)
	if err != nil {
		return err
	}
	if err := s.protected(ctx, core.Buffer, s.previewUpdate, s.updateHosts, s.failOver); err != nil {
		return err
	}
	r, err := s.row(ctx)
	if err != nil {
		return err
	}
	r.hosts += ", with QEMU and firmware updated under a protected guest"
	r.qemu, r.modes = before.qemu+" to "+r.qemu, []string{"`buffer`"}
	s.passed = append(s.passed, r)
	return nil
}

// previewUpdate expects --check to name the order, and to change nothing.
func (s *scenario) previewUpdate(ctx context.Context) error {
	text, err := s.ownAnsible(ctx, "ansible-playbook -i hosts.yml hamgr.hamgr.reboot --check")
	if err != nil {
		return err
	}
	if strings.Contains(text, "no update is pending") {
		return fmt.Errorf("%s has the same QEMU package as %s; try again when Debian has a newer one",
			s.updateFrom, s.Suite)
	}
	for _, want := range []string{`"order": "h1, h2, h3"`, `"warnings": "none`} {
		if !strings.Contains(text, want) {
			return fmt.Errorf("--check printed %s, want %s", text, want)
		}
	}
	if unchanged, all := strings.Count(text, "changed=0"), strings.Count(text, "changed="); unchanged != all {
		return fmt.Errorf("--check changed %d hosts, want none: %s", all-unchanged, text)
	}
	return nil
}

// updateHosts runs the playbook, and expects the guest back on its host, in a process of the new QEMU.
func (s *scenario) updateHosts(ctx context.Context) error {
	before, err := s.awaitProtected(ctx, s.at, 0)
	if err != nil {
		return err
	}
	if _, err := s.ownAnsible(ctx, "ansible-playbook -i hosts.yml hamgr.hamgr.reboot"); err != nil {
		return err
	}
	after, err := s.awaitProtected(ctx, s.at, before.Generation)
	if err != nil {
		return err
	}
	if after.Primary != before.Primary || after.OutdatedQEMU != "" {
		return fmt.Errorf("g1 runs on %s with the note %q, want %s and none", after.Primary, after.OutdatedQEMU,
			before.Primary)
	}
	const current = `virsh qemu-monitor-command g1 '{"execute":"query-version"}' | ` +
		`grep -F "$(dpkg-deb -f ` + shared + `/updates/new/qemu-system-x86.deb Version)"`
	if _, err := s.run(ctx, s.at, current); err != nil {
		return fmt.Errorf("g1 does not run on the new QEMU: %w", err)
	}
	return s.protectedDuringReboots(ctx)
}

// protectedDuringReboots verifies that the guest had a replica when h2 and h3 came back from their reboots. It does not
// check h1, because the playbook reboots the first host without waiting for new replicas.
func (s *scenario) protectedDuringReboots(ctx context.Context) error {
	text, err := s.run(ctx, s.at, "hamgr events -o json")
	if err != nil {
		return err
	}
	var events []core.Event
	if err := json.Unmarshal([]byte(text), &events); err != nil {
		return fmt.Errorf("parse hamgr events: %w", err)
	}
	protected, atReturn := false, map[string]bool{}
	for _, e := range events {
		switch e.Kind {
		case core.Synced:
			protected = true
		case core.GoSolo, core.MoveTo, core.FailOver:
			protected = false
		case core.RegisterNode:
			atReturn[e.Node] = protected
		}
	}
	if !atReturn["h2"] || !atReturn["h3"] {
		return errors.New("g1 had no replica during the reboot of h2 or h3; see the events in the transcript")
	}
	return nil
}

// downloadUpdates fills the directory $1 for hosts with the root file system $2, using the keys of the root $3. old
// gets the firmware of Debian's stable release. new becomes an apt repository with the QEMU and firmware of suite $4.
const downloadUpdates = `set -eu
out=$1 root=$2 keys=$3/usr/share/keyrings/debian-archive-keyring.gpg suite=$4 state=$PWD
mirror=$(awk '$1 == "deb" {print $2; exit}' "$root/etc/apt/sources.list")
for s in stable "$suite"; do echo "deb [signed-by=$keys] $mirror $s main"; done >sources.list
cat >apt.conf <<END
Dir::Etc::SourceList "$state/sources.list"; Dir::Etc::SourceParts "/dev/null"; Dir::Etc::Parts "/dev/null";
Dir::State::Lists "$state/lists"; Dir::State::Status "$root/var/lib/dpkg/status"; Dir::Cache "$state/cache";
Dir::Cache::Archives "$out/new"; APT::Sandbox::User "root"; Debug::NoLocking "true";
Acquire::Check-Valid-Until "false"; Acquire::Languages "none";
END
export APT_CONFIG=$state/apt.conf
rm -rf "$out" && mkdir -p lists/partial cache "$out/old" "$out/new/partial"
apt-get -q update
apt-get -qy install --download-only --no-install-recommends -t "$suite" qemu-system-x86 qemu-utils ovmf
cd "$out/old" && apt-get -q download ovmf/stable ipxe-qemu/stable
cd "$out/new" && apt-get -q download "ipxe-qemu/$suite"
for deb in *.deb; do
  name=${deb%%_*}.deb && mv "$deb" "$name" && dpkg-deb -f "$name"
  printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$name" "$(stat -c %s "$name")" "$(sha256sum "$name" | cut -d' ' -f1)"
done >Packages
`

// offerUpdates installs the older firmware on each host, and replaces its package sources by the newer packages.
func (s *scenario) offerUpdates(ctx context.Context) error {
	say("downloading QEMU and firmware from " + s.updateFrom)
	usual, err := lab.Prepare(ctx, os.Stdout)
	if err != nil {
		return err
	}
	hosts, err := s.Prepare(ctx, os.Stdout)
	if err != nil {
		return err
	}
	err = lab.Kept(ctx, "updates", func(dir string) error {
		out := filepath.Join(s.Out, "guest", "updates")
		cmd := exec.CommandContext(ctx, "sh", "-c", downloadUpdates, "download", out, hosts.Root,
			usual.Root, s.updateFrom)
		cmd.Dir, cmd.Stdout, cmd.Stderr = dir, s.transcript, s.transcript
		return cmd.Run()
	})
	if err != nil {
		return fmt.Errorf("download the updates (see the transcript): %w", err)
	}
	const offer = "dpkg -i " + shared + "/updates/old/*.deb && rm -f /etc/apt/sources.list.d/* && " +
		"echo 'deb [trusted=yes] file:" + shared + "/updates/new ./' >/etc/apt/sources.list"
	return s.runOnEach(ctx, offer)
}
