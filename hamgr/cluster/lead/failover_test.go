package lead

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Each case varies a failover from h2 to h3, which the new leader has never heard.
func TestCheckFailover(t *testing.T) {
	type scene struct {
		*rig
		guest   core.Protection
		command core.Command
	}
	closedFor := func(d time.Duration) func(*scene) {
		return func(s *scene) {
			s.does(time.Hour)
			s.status["h3"] = detector.PeerStatus{State: detector.ProcessDown, Refused: true, Since: s.now.Add(-d)}
		}
	}
	for name, c := range map[string]struct {
		change func(*scene)
		waits  bool
	}{
		"unheard":                    {func(*scene) {}, true},
		"unheard and suspected":      {func(s *scene) { s.hears("h3", detector.Silent, 0); s.outvoted = true }, true},
		"just within the limit":      {func(s *scene) { s.does(time.Minute - 1) }, true},
		"a term not yet noticed":     {func(s *scene) { s.does(time.Hour); s.term++ }, true},
		"booted, but not registered": {func(s *scene) { s.hears("h3", detector.Alive, 2) }, true},
		"the same, and it leads":     {func(s *scene) { s.Node, s.starting = "h3", true }, true},
		"its port is closed":         {closedFor(time.Minute - 1), true},
		"closed only to the leader":  {closedFor(time.Minute), false},
		"at the limit":               {func(s *scene) { s.does(time.Minute) }, false},
		"heard":                      {func(s *scene) { s.hears("h3", detector.Alive, 1) }, false},
		"heard earlier":              {func(s *scene) { s.hears("h3", detector.Silent, 1); s.outvoted = true }, true},
		"heard, and now dead":        {func(s *scene) { s.hears("h3", detector.Silent, 1) }, true},
		"dead after the limit":       {func(s *scene) { s.hears("h3", detector.Silent, 0); s.does(time.Hour) }, true},
		"the backup host leads":      {func(s *scene) { s.Node = "h3" }, false},
		"the primary is dead":        {func(s *scene) { s.hears("h2", detector.Silent, 1) }, true},
		"provisional":                {func(s *scene) { s.command.Provisional = true }, false},
		"provisional, but dead":      {func(s *scene) { s.command.Provisional = true; s.hears("h3", detector.Silent, 1) }, true},
		"a handover":                 {func(s *scene) { s.command.Planned = true }, false},
		"another command":            {func(s *scene) { s.command.Kind = core.GoSolo }, false},
		"a stale generation":         {func(s *scene) { s.guest.Generation++ }, false},
		"no replica":                 {func(s *scene) { s.guest.Phase = core.Syncing }, false},
		"the primary is dead, and only the leader misses the backup host": {func(s *scene) {
			s.hears("h2", detector.Silent, 1)
			s.status["h3"] = detector.PeerStatus{State: detector.Silent}
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := &scene{rig: newRig(t), command: core.Command{Kind: core.FailOver, Domain: "g1"}}
			s.guest.Primary, s.guest.Backup, s.guest.Phase = "h2", "h3", core.Protected
			s.ReplaceAfter = time.Minute
			s.hears("h3", detector.Alive, 0)
			s.does(0)
			c.change(s)
			s.state.Protections["g1"] = s.guest

			if err := s.CheckFailover(s.rig, s.command, s.now); (err != nil) != c.waits || core.Refused(err) {
				t.Errorf("got %v, want a temporary error: %t", err, c.waits)
			}
		})
	}
}
