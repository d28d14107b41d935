package availability

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func (e Exception) row() string {
	mode, silence, reboot := "All", fmt.Sprintf("%g s", e.Silence.Seconds()), "Only if harmed"
	if e.Mode != "" {
		mode = "`" + string(e.Mode) + "`"
	}
	if e.PlusDuration {
		silence = "Duration + " + silence
	}
	if e.Event == AllowedReboot.Event {
		silence = "Boot time + " + silence
	}
	if e.MayReboot {
		reboot = "Yes"
	}
	return fmt.Sprintf("| %s | %s | %s | %s | %s. |\n", e.Event, mode, silence, reboot, e.Reason)
}

func TestManualListsTheExceptions(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/contributing/failures.md")
	check.Must(t, err)
	var want strings.Builder
	for _, e := range append(slices.Clone(Exceptions), AllowedReboot) {
		want.WriteString(e.row())
	}
	if !strings.HasSuffix(string(manual), "---|\n"+want.String()) {
		t.Errorf("docs/contributing/failures.md must end with these rows:\n%s", &want)
	}
}

func TestComparison(t *testing.T) {
	const s = time.Second
	cable, restart := []Kind{GuestNetworkFails}, core.ModeRestart
	for name, c := range map[string]struct {
		Comparison
		longest time.Duration // 0 if even a guest without silence is worse off
	}{
		"no fault":              {Comparison{}, 5 * s},
		"one fault":             {Comparison{Faults: cable, Duration: 9 * s, TwinSilence: 6 * s}, 11 * s},
		"two faults":            {Comparison{Faults: []Kind{GuestNetworkFails, BackupFails}}, 12 * s},
		"stall everywhere":      {Comparison{Faults: []Kind{StorageStalls}, Duration: 9 * s}, 14 * s},
		"another mode":          {Comparison{Mode: core.Buffer, Faults: []Kind{DaemonDown}}, 15 * s},
		"needless reboot":       {Comparison{Mode: restart, Faults: cable, Rebooted: true}, 0},
		"allowed reboot":        {Comparison{Faults: cable, Rebooted: true, Harmed: true, Boot: 20 * s}, 32 * s},
		"excepted reboot":       {Comparison{Mode: restart, Faults: []Kind{PrimaryCutOff}, Rebooted: true}, 14 * s},
		"reboot in buffer mode": {Comparison{Mode: core.Buffer, Faults: []Kind{PrimaryCutOff}, Rebooted: true}, 0},
	} {
		c.Silence = c.longest
		if err := c.Check(); (err == nil) != (c.longest > 0) {
			t.Errorf("%s: got the error %v after a silence of %v", name, err, c.Silence)
		}
		if c.Silence++; c.Check() == nil {
			t.Errorf("%s: got no error after a silence of %v", name, c.Silence)
		}
	}
}
