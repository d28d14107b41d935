package agent

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/guestdifferences"
	"github.com/hamgr/hamgr/test/check"
)

func TestGuestThatIsOffHasRisks(t *testing.T) {
	b := newBench(t)
	close(b.a.ready)
	b.define(fileDisk("/not/mounted/a.raw"))
	d, err := b.a.Domain(t.Context(), "web1", 0)
	b.must(err)
	if got := d.Findings.Risks.String(); !strings.Contains(got, "cannot examine its disks") {
		t.Errorf("got the risks %q, want unknown storage", got)
	}
}

func TestClockRiskFollowsTheDifference(t *testing.T) {
	for code, want := range map[string]int{guestdifferences.Clock: 1, "other": 0} {
		for _, off := range []bool{false, true} {
			got := clockRisk([]apiv1.Difference{{Code: code}}, off)
			if len(got) != want || strings.Contains(got.String(), "it is off") != (off && want > 0) {
				t.Errorf("%s, off: %t: got %q, want %d risks", code, off, got, want)
			}
		}
	}
}

func TestOnlyTheAgentsChannelIsAwaited(t *testing.T) {
	a := newBench(t).a
	for devices, want := range map[string]bool{
		agentChannel:            true,
		"<channel type='pty'/>": false,
		"<channel type='pty'><target type='guestfwd' address='10.0.2.1' port='1'/></channel>": false,
		"<channel type='pty'><target type='virtio' name='com.redhat.spice.0'/></channel>":     false,
	} {
		domain, err := guestxml.Parse("<domain><devices>" + devices + "</devices></domain>")
		check.Must(t, err)
		young := exec.Command("true")
		check.Must(t, young.Start())
		d := apiv1.DomainInfo{Findings: &apiv1.GuestFindings{}}
		a.describeRisks(t.Context(), virt.Info{Name: "new", Domain: domain, PID: young.Process.Pid}, &d)
		check.Must(t, young.Wait())
		if d.AgentMayStart != want {
			t.Errorf("%s: got %t, want %t", devices, d.AgentMayStart, want)
		}
	}
}

func TestBackingImagesAreExaminedForEncryption(t *testing.T) {
	for backing, fails := range map[string]bool{
		"<backingStore/>": false,
		"<backingStore type='file'><source file='/not/mounted/base.raw'/></backingStore>": true,
	} {
		domain, err := guestxml.Parse("<domain><devices><disk type='file'><source file='/proc/self/stat'/>" +
			backing + "</disk></devices></domain>")
		check.Must(t, err)
		if found, err := hasEncryptedImage(t.Context(), &domain.Devices.Disks[0]); found || (err != nil) != fails {
			t.Errorf("%s: got %t (%v), want an error: %t", backing, found, err, fails)
		}
	}
}

func TestUnencryptedCandidateRefusesEncryptedDisks(t *testing.T) {
	a := newBench(t).a
	a.node.DiskDir = "/dev/shm/disks"
	a.checkHost = func(context.Context, *virt.Host, apiv1.Needs) (finding.List, error) { return nil, nil }
	err := a.checkRequirements(t.Context(), apiv1.GuestNeeds{Domain: "web1", MustEncrypt: []string{"vda"}})
	if err == nil || !strings.Contains(err.Error(), "is not on dm-crypt") {
		t.Errorf("got %v, want a refusal", err)
	}
}
