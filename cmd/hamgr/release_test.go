package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

// newReleaser returns a releaser for libvirt's test driver, which runs one guest named test.
func newReleaser(t *testing.T, names string) *releaser {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { host.Close() })
	a := &app{&command.App{Out: io.Discard, ErrOut: io.Discard}}
	r := &releaser{app: a, cmd: a.release(), host: host, names: strings.Fields(names)}
	r.cfg.DataDir = t.TempDir()
	return r
}

func TestReleaseChecksAllNamesFirst(t *testing.T) {
	s := commandtest.ThreeHosts(core.Protected, "h3", "h2") // This host is h3.
	elsewhere, lost := s.Protections[0], s.Protections[0]
	elsewhere.Domain, elsewhere.Primary = "elsewhere", "h1"
	lost.Domain, lost.Phase = "lost", core.Lost
	s.Protections = append(s.Protections, elsewhere, lost)

	for names, want := range map[string]int{"web1": 0, "": 0, "web1 wbe2": 3, "web1 elsewhere": 4, "lost web1": 4} {
		n, r := newNode(t), newReleaser(t, names)
		n.Answers["DELETE /v1/protections/web1"] = []any{struct{}{}}
		r.app.URL = n.URL
		err := r.unprotect(t.Context(), s)
		if want == 0 && (err != nil || !slices.Equal(r.released, []releasedGuest{{Guest: "web1"}})) {
			t.Errorf("%q: got %v and %v, want web1 to be released", names, r.released, err)
		}
		if want != 0 && (command.ExitCode(err) != want || len(n.Asked) > 0) {
			t.Errorf("%q: got %v and the requests %q, want exit code %d and no request", names, err, n.Asked, want)
		}
	}
}

func TestReleaseWithoutALeaderChecksAllNamesFirst(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // There is no systemctl.
	// A daemon that runs outside systemd ends the command at the point at which it would begin to act.
	for names, want := range map[string]bool{"test": true, "test missing": false} {
		err := newReleaser(t, names).releaseOffline(t.Context(), true)
		if err == nil || command.HasCode(err, apiv1.CodeConflict) != want {
			t.Errorf("%q: got %v, want an attempt to stop the daemon: %v", names, err, want)
		}
	}
}
