package api

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestRowAboutPauses(t *testing.T) {
	for name, c := range map[string]struct {
		gain string
		err  error
		want []string
	}{
		"tuning helps":        {gain: "2 ms", want: []string{"2 ms"}},
		"tuning gains little": {},
		"the host fails": {
			err: errors.New("libvirt is busy"), want: []string{"cannot tell what other devices would gain: libvirt is busy"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "h1", "h1")
			a := admission{Server: w.nodes["h1"].server, st: w.agreed, info: running("web1")}
			a.p.Domain, a.p.Primary = "web1", "h1"
			a.info.SlowDevices = []core.SlowDevice{{Name: "graphics card"}}
			a.Host.Tune = func(context.Context, string, *apiv1.TuneRequest) (apiv1.Tuning, error) {
				return apiv1.Tuning{Gain: c.gain}, c.err
			}

			var got []string
			for _, row := range a.rows(t.Context(), nil) {
				if row.Name == "pauses" {
					got = append(got, row.Detail)
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
