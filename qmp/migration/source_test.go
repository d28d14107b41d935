package migration

import (
	"errors"
	"testing"
	"time"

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
