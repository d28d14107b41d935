package availability

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestManualListsTheLimits(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/outage-limits.md")
	check.Must(t, err)
	_, section, _ := strings.Cut(string(manual), "# Outage limits\n")
	section, _, _ = strings.Cut(section, "\n## ")
	failover := map[Recovery]string{
		Stay: "No", KeepMemory: "Not in `restart` mode", FailOver: "Yes", Reboot: "Yes, or a reboot",
	}
	wanted := []string{fmt.Sprintf("A reboot adds up to %g s", RebootAllowance.Seconds())}
	for _, l := range limits {
		outage := fmt.Sprintf("%g s", l.Silence.Seconds())
		if l.PlusDuration {
			outage = "Duration + " + outage
		}
		wanted = append(wanted,
			fmt.Sprintf("| %s | %s. | %s | %s |", l.Fault, l.Response, failover[l.Recovery], outage))
	}
	for _, text := range wanted {
		if !strings.Contains(section, text) {
			t.Errorf("docs/outage-limits.md lacks this text:\n%s", text)
		}
	}
	if rows := strings.Count(section, "\n| ") - 1; rows != len(limits) {
		t.Errorf("got %d rows in docs/outage-limits.md, want %d", rows, len(limits))
	}
}

func TestCheck(t *testing.T) {
	limit := limits[PrimaryFails].Silence
	moved := func(silence time.Duration) Outcome {
		return Outcome{Mode: core.Buffer, FailedOver: true, Silence: silence}
	}
	rebooted := func(silence time.Duration) Outcome {
		return Outcome{Mode: core.ModeRestart, FailedOver: true, Rebooted: true, Silence: silence}
	}
	for _, c := range []struct {
		kinds   []Kind
		outcome Outcome
		allowed bool
	}{
		{nil, moved(0), false},
		{[]Kind{FirewallReload}, moved(0), false},
		{[]Kind{LinksFlap}, moved(0), true},
		{[]Kind{LinksFlap}, Outcome{Mode: core.ModeRestart, FailedOver: true}, false},
		{[]Kind{LinksFlap}, Outcome{Mode: core.ModeRestart, Rebooted: true}, false},
		{[]Kind{PrimaryFails}, moved(limit), true},
		{[]Kind{PrimaryFails}, moved(limit + 1), false},
		{[]Kind{PrimaryFails}, rebooted(limit + RebootAllowance), true},
		{[]Kind{PrimaryFails}, rebooted(limit + RebootAllowance + 1), false},
		{[]Kind{PrimaryFails}, Outcome{Mode: core.Buffer, Rebooted: true}, false},
		{[]Kind{GuestStops}, Outcome{Mode: core.Buffer, Rebooted: true}, true},
		{[]Kind{BackupDiskStalls, PrimaryFails}, moved(limit + 1), true},
		{[]Kind{BackupDiskStalls, PrimaryFails}, moved(9 * time.Second), false},
		{[]Kind{BackupDiskStalls, PrimaryFails}, rebooted(time.Minute), true},
		{[]Kind{Routine, PrimaryFails}, moved(limit), true},
		{[]Kind{Routine, PrimaryFails}, moved(limit + 1), false},
		{[]Kind{Routine, Routine}, moved(0), false},
		{[]Kind{BackupFails, PrimaryFails}, moved(time.Minute), true},
	} {
		if err := For(c.outcome.Mode, c.kinds...).Check(c.outcome); (err == nil) != c.allowed {
			t.Errorf("%v, %+v: got error %v, want allowed: %v", c.kinds, c.outcome, err, c.allowed)
		}
	}
}
