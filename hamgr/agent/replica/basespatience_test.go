package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyALastingErrorOfAStartCostsTheBase(t *testing.T) {
	const overlay, raw = "vda.own.qcow2", "vda.raw"
	locked := func(c ownSite) error {
		return fmt.Errorf("qemu: another process has locked the image [%s]", c.aside)
	}
	unrelated := func(ownSite) error { return errors.New("/dev/kvm: Permission denied") }
	success := func(ownSite) error { return nil }
	type starts = []func(ownSite) error
	for name, test := range map[string]struct {
		starts starts
		apart  time.Duration
		want   string
	}{
		"one failure":            {starts{locked}, 0, overlay},
		"quick retries":          {starts{locked, locked, locked}, time.Second, overlay},
		"failures for a minute":  {starts{locked, locked, locked}, 30 * time.Second, raw},
		"a success in between":   {starts{locked, success, locked}, time.Minute, overlay},
		"errors of another file": {starts{unrelated, unrelated}, time.Minute, overlay},
	} {
		t.Run(name, func(t *testing.T) {
			c := newOwnSite(t)
			r := c.openSession("b", vda(64, 1), c.move.Moment())
			synctest.Test(t, func(*testing.T) {
				for _, start := range test.starts {
					r.noteRefusedBases(start(c))
					time.Sleep(test.apart)
				}
			})
			c.endSession(r)
			if got := filepath.Base(c.openSession("c", vda(64, 1), c.move.Moment()).disks.Path(0)); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
