package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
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

// recordChange writes the daemon's record of its changes to one guest.
func (r *releaser) recordChange(t *testing.T, guest, change string) (path string) {
	path = filepath.Join(r.cfg.DataDir, "guests.json")
	check.Must(t, os.WriteFile(path, fmt.Appendf(nil, `{%q: %s}`, guest, change), 0o600))
	return path
}

func TestRemovalWithoutTheCluster(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // There is no systemctl.
	for name, c := range map[string]struct {
		guest, change string
		byHand, leave bool
		want          string
		fails         bool
	}{
		"a stopped guest": {guest: "stopped", change: `{"copied": true}`, want: "stopped stays off. Before you start it, make"},
		"with autostart":  {guest: "stopped", change: `{"copied": true, "autostart": true}`, want: "or enable its autostart"},
		"never copied":    {guest: "stopped", change: `{}`, want: "stopped no longer needs hamgr"},
		"the first call":  {guest: "stopped", change: `{}`, leave: true},
		"a running guest": {guest: "test", change: `{"copied": true}`, fails: true},
		"not by a script": {guest: "stopped", change: `{"copied": true}`, byHand: true, want: "no guest was", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			r, out := newReleaser(t, ""), new(strings.Builder)
			r.uninstalls, r.app.Out, r.app.ErrOut, r.app.URL = !c.byHand, out, out, newNode(t).URL
			r.app.OnStale = func(string) {}
			check.Must(t, r.host.Define(t.Context(),
				`<domain type='test'><name>stopped</name><memory>1024</memory><os><type>hvm</type></os></domain>`))
			defer r.host.WithDomain(t.Context(), "stopped", "undefine", (*libvirt.Domain).Undefine)
			r.recordChange(t, c.guest, c.change)

			err := r.run(t.Context(), c.leave)
			if got := out.String(); (err != nil) != c.fails || !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("got %q and %v, want %q and an error: %v", got, err, c.want, c.fails)
			}
			if warns := r.app.OnStale != nil; warns != c.byHand {
				t.Errorf("got warnings about the quorum: %v, want %v", warns, c.byHand)
			}
		})
	}
}

func TestRemovalGivesUpTheVoteIfItCan(t *testing.T) {
	defer func(was time.Duration) { leaveTimeout = was }(leaveTimeout)
	busy := apiv1.Failure(apiv1.CodeConflict, "", "another manager is being changed")
	for want, c := range map[string]struct {
		answers []any
		timeout time.Duration
	}{
		"h3 no longer votes": {[]any{busy, struct{}{}}, time.Minute},
		"h3 keeps its vote":  {[]any{busy}, time.Millisecond},
	} {
		n, r, out := newNode(t), newReleaser(t, ""), new(strings.Builder)
		r.uninstalls, r.app.Out, r.app.ErrOut, r.app.URL, leaveTimeout = true, out, out, n.URL, c.timeout
		s := commandtest.ThreeHosts(core.Protected, "h1", "h2")
		s.Nodes[0].Manager, s.Nodes[2].Manager = true, true
		n.Answers["GET /v1/status"], n.Answers["POST /v1/nodes/h3/drain"] = []any{s}, []any{struct{}{}}
		n.Answers["DELETE /v1/managers/h3"] = c.answers
		if err := r.run(t.Context(), true); err != nil || !strings.HasPrefix(out.String(), want) {
			t.Errorf("got %q and %v, want %q and no error", out, err, want)
		}
	}
}

func TestReleaseWaitsForTheDaemonsRecord(t *testing.T) {
	n, r := newNode(t), newReleaser(t, "web1")
	n.Answers["DELETE /v1/protections/web1"], r.app.URL = []any{struct{}{}}, n.URL
	r.recordChange(t, "web1", `{"copied": true}`)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_ = r.unprotect(ctx, commandtest.ThreeHosts(core.Off, "h3", "")) // A slow machine may not get as far as the wait.
	if ctx.Err() == nil {
		t.Error("the release has ended while the record still lists the guest")
	}
}

func TestRemovalKeepsTheVoteIfTheHostIsNotDrained(t *testing.T) {
	n, r, out := newNode(t), newReleaser(t, ""), new(strings.Builder)
	r.app.ErrOut, r.app.URL = out, n.URL
	s := commandtest.ThreeHosts(core.Protected, "h1", "h2")
	s.Nodes[0].Manager, s.Nodes[2].Manager = true, true
	n.Answers["POST /v1/nodes/h3/drain"] = []any{apiv1.Failure(apiv1.CodeConflict, "", "busy"), struct{}{}}
	n.Answers["DELETE /v1/managers/h3"] = []any{struct{}{}}
	r.leave(t.Context(), s)
	if n.Count("POST") != 2 || n.Count("DELETE") != 1 || !strings.HasPrefix(out.String(), "h3 no longer votes") {
		t.Errorf("got %q and the requests %q, want the removal only after the second drain", out, n.Asked)
	}
}

func TestReleaseWithALeader(t *testing.T) {
	for _, leave := range []bool{false, true} {
		n, r, out := newNode(t), newReleaser(t, ""), new(strings.Builder)
		r.uninstalls, r.app.Out, r.app.ErrOut, r.app.URL = leave, out, out, n.URL
		s := commandtest.ThreeHosts(core.Protected, "h3", "h2")
		s.Nodes[0].Manager, s.Nodes[0].State, s.Nodes[2].Manager = true, "silent", true
		stopped := s.Protections[0]
		stopped.Domain, stopped.Phase, stopped.Primary, stopped.Backup = "db1", core.Off, "h1", ""
		stopped.Disks, stopped.Spare = true, core.Spare{Node: "h3", Complete: true}
		s.Protections = append(s.Protections, stopped)
		n.Answers["GET /v1/status"] = []any{s}
		for _, route := range []string{"DELETE /v1/protections/web1", "POST /v1/nodes/h3/drain", "DELETE /v1/managers/h3"} {
			n.Answers[route] = []any{struct{}{}}
		}

		err := r.run(t.Context(), leave)
		says := func(text string) bool { return strings.Contains(out.String(), text) }
		if err != nil || !says("web1 no longer needs hamgr") || says("this host holds") != leave || says("no longer votes") != leave {
			t.Errorf("leave=%v: got %v and %q", leave, err, out)
		}
	}
}

func TestFlagsOfTheRemovalScript(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // There is no systemctl.
	t.Setenv("HAMGR_URL", "")
	dir := t.TempDir()
	defer func(was string) { command.ConfigPath = was }(command.ConfigPath)
	command.ConfigPath = filepath.Join(dir, "hamgr.yaml")
	settings := fmt.Appendf(nil, "libvirt_uri: test:///default\nsocket: %s/none\ndata_dir: %[1]s\n", dir)
	check.Must(t, os.WriteFile(command.ConfigPath, settings, 0o600))
	if cfg, err := config.Load(command.ConfigPath, ""); cfg.Socket != dir+"/none" || cfg.LibvirtURI != "test:///default" {
		t.Fatalf("got %+v (%v), want the test's own socket and libvirt", cfg, err)
	}

	for flag, want := range map[string]string{"--yes": "no guest was released\n", "--leave": "", "--removed": ""} {
		var out strings.Builder
		code := run(t.Context(), []string{"release", "--all", "--config", command.ConfigPath, flag}, &out, &out)
		if code != 0 || out.String() != want {
			t.Errorf("%s: got exit code %d and %q, want %q", flag, code, &out, want)
		}
	}
	if c := (&app{&command.App{}}).release(); !c.Flag("leave").Hidden || !c.Flag("removed").Hidden {
		t.Error("the help shows a flag that is meant for the script")
	}
}
