package standby

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hooks"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestTrialOverFile checks that a trial also opens a regular backing image as a file.
func TestTrialOverFile(t *testing.T) {
	shared := filepath.Join(t.TempDir(), "vda.raw")
	must(t, os.WriteFile(shared, make([]byte, 512), 0o600))
	d, _, err := bootTrial(t.Context(), nil, Spec{
		XML:   "<domain type='kvm'><name>g1</name><devices>" + bootedDisk + "</devices></domain>",
		Disks: map[string]image.Image{"vda": {Path: "/copies/vda.qcow2", Format: "qcow2"}}, Under: map[string]image.Image{"vda": {Path: shared, Format: "raw"}},
	}, "token")
	must(t, err)
	if s := d.Devices.Disks[0].BackingStore.Source; s.File == nil || s.File.File != shared {
		t.Errorf("got the backing source %+v, want the file %s", s, shared)
	}
}

// TestTrialKeepsLogs checks that a copy appends to the console log. QEMU would otherwise erase what the guest wrote
// when it ran on this host.
func TestTrialKeepsLogs(t *testing.T) {
	spec := Spec{XML: "<domain><name>g1</name><devices><serial type='file'><source path='/srv/g1.log'/></serial></devices></domain>", trial: true}
	if _, text, err := render(standbyTree(t.Context(), spec, "token")); err != nil || !strings.Contains(text, `append="on"`) {
		t.Errorf("got %s (%v), want append=on", text, err)
	}
}

// libvirt's test driver cannot start a paused domain.
func TestFailedStartIsReported(t *testing.T) {
	usual := hooks.Dir
	hooks.Dir = t.TempDir()
	t.Cleanup(func() { hooks.Dir = usual })
	h, ctx := testHost(t), t.Context()
	spec := Spec{XML: `<domain type="test"><name>web1</name><uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid>
<memory>65536</memory><os><type>hvm</type></os><devices/></domain>`}
	const failure = "libvirt or QEMU cannot start it there"
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"a trial":      {Try(ctx, h, spec, nil), "standby web1: " + failure},
		"a trial boot": {TryBoot(ctx, h, spec), failure},
	} {
		if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, c.err, c.want)
		}
	}
}

func TestNoCopyOfAnUnreadableDefinition(t *testing.T) {
	h, spec := testHost(t), Spec{XML: "<domain>"}
	_, want := guestxml.Parse(spec.XML)
	_, err := Prepare(t.Context(), h, spec)
	for _, err := range []error{err, Try(t.Context(), h, spec, nil), TryBoot(t.Context(), h, spec)} {
		if err == nil || err.Error() != want.Error() {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestTrialKeepsAnSMBIOSEntryThatMatchesTheHardwareUUID(t *testing.T) {
	const id = "0b7c2a52-5f0e-4a4c-9d55-2f5d0c1e7a11"
	tree, err := guestxml.ReadTree(`<domain><name>g1</name><hwuuid>` + id + `</hwuuid>
<sysinfo type="smbios"><system><entry name="uuid">` + id + `</entry></system></sysinfo></domain>`)
	must(t, err)
	makeTrial(tree)
	if got := tree.FindElement("sysinfo/system/entry").Text(); got != id {
		t.Errorf("got %s, want %s", got, id)
	}
}

func TestTrialOfTuningUsesNoResourcesOfTheGuest(t *testing.T) {
	d, _, err := tuneTrial(`<domain><name>g1</name><cputune><vcpupin vcpu="0" cpuset="3"/></cputune><os/><devices/></domain>`, "/empty.raw", "token")
	if err != nil || d.CPUTune != nil {
		t.Errorf("got %+v (%v), want no pinned CPUs", d, err)
	}
}

// libvirt's test driver has no QEMU that could tell its state.
func TestStaleStandbyInAnUnknownStateIsLeftAlone(t *testing.T) {
	tree, err := guestxml.ReadTree(`<domain type="test"><name>stale</name><memory>65536</memory><os><type>hvm</type></os></domain>`)
	must(t, err)
	tree.SetOwn(virt.MarkNamespace, temporaryMark("token").Element())
	s := testStandby(t, tree.String())
	if guests, err := CleanStale(t.Context(), s.host); len(guests) > 0 || err == nil {
		t.Errorf("got the guests %q and %v, want only an error", guests, err)
	}
	_, err = s.host.Inspect(t.Context(), s.Name)
	must(t, err)
}

// What an interrupted test start has left is found by this UUID, also after an upgrade.
func TestTrialUUIDNeverChanges(t *testing.T) {
	if got, want := trialUUID("6f1c2a9e-8d4b-4c57-9a31-0b7e5d2c4f12"), "1ff4531f-d075-582e-8964-46e9deb388b2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
