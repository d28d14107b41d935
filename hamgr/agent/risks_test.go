package agent

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

const agentChannel = "<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel>"

func TestRisksOfAGuest(t *testing.T) {
	b := newBench(t)
	disk := func(kind, source string) string {
		return "<disk type='" + kind + "' device='disk'><source " + source + "/><target dev='vda'/></disk>"
	}
	for _, c := range []struct{ devices, accepted, want string }{
		{devices: disk("file", "file='/proc/self/stat'")},
		{devices: disk("block", "dev='/dev/null'"), want: core.RiskBlockDevice},
		{devices: disk("block", "dev='/dev/null'"), accepted: core.RiskBlockDevice},
		{devices: disk("file", "file='/not/mounted/a.raw'"), want: "block-device unencrypted"},
		{devices: disk("network", "protocol='rbd' name='pool/a'")},
	} {
		domain, err := guestxml.Parse("<domain><devices>" + c.devices + "</devices></domain>")
		check.Must(t, err)
		b.a.node.SetAccepted([]string{c.accepted, core.RiskDiskLocks}) // This machine may have a lock manager.
		d := apiv1.DomainInfo{Running: true, Findings: &apiv1.GuestFindings{}}
		b.a.describeRisks(t.Context(), virt.Info{Name: "new", Domain: domain}, &d)
		if d.CopyAccepted != (c.accepted == core.RiskBlockDevice) {
			t.Errorf("got CopyAccepted %t for %+v", d.CopyAccepted, c)
		}
		var got []string
		for _, f := range d.Findings.Risks {
			got = append(got, string(f.Code))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("got %q, want %+v", d.Findings.Risks, c)
		}
	}
}

func TestOnlyAYoungGuestWithAChannelMayStartItsAgent(t *testing.T) {
	for _, c := range []struct {
		devices string
		age     time.Duration
		want    bool
	}{{agentChannel, time.Second, true}, {agentChannel, agentStartTime, false}, {agentChannel, 0, false}, {"", time.Second, false}} {
		domain, err := guestxml.Parse("<domain><devices>" + c.devices + "</devices></domain>")
		check.Must(t, err)
		if got := agentMayStart(domain, c.age); got != c.want {
			t.Errorf("got %v, want %+v", got, c)
		}
	}
}

func TestUnencryptedHostTakesNoEncryptedDisk(t *testing.T) {
	a := newBench(t).a
	a.node.DiskDir = "/dev/shm/disks"
	if got := a.checkDiskDirEncrypted(t.Context(), nil); got != nil {
		t.Errorf("got %q for an ordinary guest", got)
	}
	if got := a.checkDiskDirEncrypted(t.Context(), []string{"vdb"}); !strings.Contains(got.String(), "is not on dm-crypt") {
		t.Errorf("got %q, want a blocker", got)
	}
	a.node.SetAccepted([]string{core.RiskUnencrypted})
	if got := a.checkDiskDirEncrypted(t.Context(), []string{"vdb"}); got != nil {
		t.Errorf("got %q although the host accepts the risk", got)
	}
}
