package migration

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/internal/migrate"
)

func TestSlowLastPassEndsTheMigration(t *testing.T) {
	start := time.Unix(1e9, 0)
	for stopped, want := range map[bool]error{false: nil, true: errStalled} {
		p := progress{started: start, stopped: stopped, stoppedAt: start}
		err := p.update(migrate.Info{RAM: migrate.RAM{Sent: 1}}, start.Add(pausedTimeout+time.Second))
		if !errors.Is(err, want) {
			t.Errorf("paused %v: got %v, want %v", stopped, err, want)
		}
	}
}

func TestHungMonitorEndsTheMigration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s := &Source{client: qmp.New(qmp.NewPassthrough(func(string, []*os.File) (string, error) {
			<-ctx.Done()
			return "", ctx.Err()
		}))}
		_, _, started := Start(ctx, s.client, Options{})
		for step, err := range map[string]error{
			"start": started, "copy": s.AwaitSwitch(ctx), "pause": s.pauseGuest(ctx), "switchover": s.Switch(ctx),
		} {
			if !errors.Is(err, errStuck) {
				t.Errorf("%s: got %v, want %v", step, err, errStuck)
			}
		}
	})
}
