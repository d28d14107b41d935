package alarm

import (
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestBackupAlarm(t *testing.T) {
	s := core.State{Protections: map[string]core.Protection{
		"web1": {Order: core.Order{Domain: "web1"}, Owner: core.Owner{Primary: "h1", Generation: 1, Phase: core.Protected}},
	}}
	for i, step := range []struct {
		kind              core.Kind
		age, overdueAfter time.Duration
		want              string
	}{
		{core.BackupSucceeded, 48 * time.Hour, 0, ""},
		{core.BackupSucceeded, 48 * time.Hour, 36 * time.Hour, "overdue"},
		{core.BackupFailed, 0, 36 * time.Hour, "failed: no space"},
		{core.BackupSucceeded, 0, 36 * time.Hour, ""},
	} {
		c := core.Command{Kind: step.kind, Domain: "web1", Generation: 1, Cause: "no space",
			Time: time.Now().Add(-step.age), OverdueAfter: step.overdueAfter}
		if err := core.Apply(&s, uint64(i+1), c); err != nil {
			t.Fatal(err)
		}
		n, raised := found(s)[Backup+"/web1"]
		if raised != (step.want != "") || !strings.Contains(n.Cause, step.want) {
			t.Errorf("step %d: got the alarm %q, want %q", i, n.Cause, step.want)
		}
	}
}
