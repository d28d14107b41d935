package agent

import (
	"os"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/guestdifferences"
	"github.com/hamgr/hamgr/test/volume"
)

func hasFindingCode(list finding.List, code finding.Code) bool {
	return slices.ContainsFunc(list, func(f finding.Finding) bool { return f.Code == code })
}

// risksWith returns the description of a guest named web1 with these devices, as far as it concerns risks.
func (b *bench) risksWith(devices string) apiv1.DomainInfo {
	b.Helper()
	domain, err := guestxml.Parse("<domain><devices>" + devices + "</devices></domain>")
	b.must(err)
	d := apiv1.DomainInfo{Running: true, Findings: &apiv1.GuestFindings{}}
	b.a.describeRisks(b.Context(), virt.Info{Name: "web1", Domain: domain}, &d)
	return d
}

func TestDisksOnDMCryptNeedAnEncryptedDiskDir(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		b, vault, plain := newBench(t), system.OnDMCrypt(), t.TempDir()
		for _, dir := range []string{vault, plain} {
			b.must(os.WriteFile(dir+"/a.raw", nil, 0o600))
		}
		disk := func(target, dir, backing string) string {
			return "<disk type='file' device='disk'><source file='" + dir + "/a.raw'/>" + backing +
				"<target dev='" + target + "'/></disk>"
		}
		devices := disk("vda", plain, "") + disk("vdb", vault, "") +
			disk("vdc", plain, "<backingStore type='file'><source file='"+vault+"/a.raw'/></backingStore>")

		for dir, want := range map[string]bool{plain: true, vault: false} {
			b.a.node.DiskDir = dir + "/disks"
			d := b.risksWith(devices)
			if !slices.Equal(d.Encrypted, []string{"vdb", "vdc"}) || hasFindingCode(d.Findings.Risks, core.RiskUnencrypted) != want {
				t.Errorf("got the encrypted disks %q and the risks %q, want vdb and vdc, and a risk: %t", d.Encrypted, d.Findings.Risks, want)
			}
		}
	})
}

func TestOnlyANewProtectionExaminesTheStorage(t *testing.T) {
	const inMissingPool = "<disk type='volume' device='disk'><source pool='gone' volume='a'/><target dev='vda'/></disk>"
	b := newBench(t)
	if got := b.risksWith(inMissingPool).Findings.Risks.String(); !strings.Contains(got, "cannot examine its disks") {
		t.Errorf("got the risks %q, want unknown storage", got)
	}
	b.a.node.Cluster = backupOfWeb1()
	if got := b.risksWith(inMissingPool).Findings.Risks; hasFindingCode(got, core.RiskBlockDevice) {
		t.Errorf("got the risks %q for a protected guest, want none of its storage", got)
	}
}

// Its owner may change its mode, but its storage may be the reason for the pause.
func TestPausedGuestHasTheRisksOfItsModeOnly(t *testing.T) {
	b := newBench(t)
	domain, err := guestxml.Parse("<domain><devices>" + fileDisk("/not/mounted/a.raw") + "</devices></domain>")
	b.must(err)
	d := apiv1.DomainInfo{Findings: &apiv1.GuestFindings{}, Differences: []apiv1.Difference{{Code: guestdifferences.Clock}}}
	b.a.describeRisks(t.Context(), virt.Info{Name: "web1", State: "paused", Domain: domain}, &d)
	if got := d.Findings.Risks; !hasFindingCode(got, core.RiskClock) || hasFindingCode(got, core.RiskBlockDevice) {
		t.Errorf("got the risks %q, want the clock and none of its storage", got)
	}
}

func TestLockManagerIsARiskInsteadOfAWarning(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		b := newBench(t)
		b.define("")
		system.Replace("/etc", map[string]string{
			"libvirt/qemu.conf": `lock_manager = "lockd"`, "libvirt/libvirtd.conf": `auth_unix_rw = "sasl"`,
		})
		if got := b.risksWith(fileDisk("/proc/self/stat")).Findings.Risks; !hasFindingCode(got, core.RiskDiskLocks) {
			t.Errorf("got the risks %q, want that of the locks", got)
		}

		info, err := b.a.node.Libvirt.Inspect(t.Context(), "web1")
		b.must(err)
		d := apiv1.DomainInfo{Findings: &apiv1.GuestFindings{}}
		b.must(b.a.describeRunning(t.Context(), info, &d))
		if got := d.Findings.Warnings.String(); strings.Contains(got, "lock_manager") || !strings.Contains(got, "auth_unix_rw") {
			t.Errorf("got the warnings %q, want only the other setting", got)
		}
	})
}

func TestCandidateNeedsNoSpaceForTheImageThatItHas(t *testing.T) {
	l := newLeftImage(t)
	for target, fits := range map[string]bool{"vda": true, "vdb": false} {
		g := apiv1.GuestNeeds{Domain: "web1", UUID: oldUUID}
		g.Disks = []apiv1.Disk{{Target: target, Allocated: 1 << 60}}
		found, err := l.a.checkDiskSpace(t.Context(), g)
		if err != nil || hasFindingCode(found, finding.DiskSpace) == fits {
			t.Errorf("%s: got %q (%v), want it to fit: %t", target, found, err, fits)
		}
	}
}

// The leader asks for consent to network disks.
func TestVolumeOnTheNetworkIsNotUnknownStorage(t *testing.T) {
	b := newBench(t)
	b.must(b.a.node.Libvirt.WithConnection(t.Context(), "define a pool", func(c *libvirt.Connect) error {
		pool, err := c.StoragePoolDefineXML(
			"<pool type='rbd'><name>ceph</name><source><name>rbd</name><host name='localhost'/></source></pool>", 0)
		if err == nil {
			t.Cleanup(func() { _, _ = pool.Undefine(), pool.Free() })
		}
		return err
	}))
	const disk = "<disk type='volume' device='disk'><source pool='ceph' volume='a'/><target dev='vda'/></disk>"
	if got := b.risksWith(disk).Findings.Risks; hasFindingCode(got, core.RiskBlockDevice) {
		t.Errorf("got the risks %q, want none of its storage", got)
	}
}
