package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"
)

func TestDaemonExitsInTime(t *testing.T) {
	const stopAt = time.Hour
	for name, c := range map[string]struct {
		runs, want time.Duration
		err        string
		hostStops  bool
	}{
		"it fails":               {time.Minute, time.Minute, "its own result", false},
		"it cleans up":           {stopAt + time.Second, stopAt + time.Second, "its own result", true},
		"it hangs":               {2 * stopAt, stopAt + exitTimeout, "did not stop within 30s", true},
		"only the service stops": {2 * stopAt, 2 * stopAt, "its own result", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), stopAt)
			defer cancel()
			began := time.Now()
			err := exitInTime(ctx, func() bool { return c.hostStops }, func() error {
				select {
				case <-time.After(c.runs):
				case <-t.Context().Done():
				}
				return errors.New("its own result")
			})
			if took := time.Since(began); took != c.want || err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: got %v after %v, want %q after %v", name, err, took, c.err, c.want)
			}
		})
	}
}

func tempScript(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSettingsOfLibvirtGuests(t *testing.T) {
	script := tempScript(t, "script", "ON_SHUTDOWN=\"shutdown\"\nSHUTDOWN_TIMEOUT=200\n")
	for text, want := range map[string]struct {
		saves bool
		limit time.Duration
	}{
		"#ON_SHUTDOWN=suspend":                          {false, 200 * time.Second},
		" ON_SHUTDOWN='suspend'\nSHUTDOWN_TIMEOUT=5 # ": {true, 5 * time.Second},
		"export SHUTDOWN_TIMEOUT=0":                     {false, guestShutdownTimeout},
		"SHUTDOWN_TIMEOUT=9000":                         {false, guestShutdownTimeout},
	} {
		saves, limit := readLibvirtGuests([]string{script, script + ".missing", tempScript(t, "settings", text)})
		if saves != want.saves || limit != want.limit {
			t.Errorf("%q: got %v and %v, want %v", text, saves, limit, want)
		}
	}
}

func FuzzSettingsOfLibvirtGuests(f *testing.F) {
	f.Add("SHUTDOWN_TIMEOUT=-1\nSHUTDOWN_TIMEOUT=99999999999999999999")
	f.Fuzz(func(t *testing.T, text string) {
		_, limit := readLibvirtGuests([]string{tempScript(t, "settings", text)})
		if limit <= 0 || limit > guestShutdownTimeout {
			t.Errorf("got the limit %v", limit)
		}
	})
}

func TestRemainingGuestShutsDown(t *testing.T) {
	refused := errors.New("not running")
	for name, c := range map[string]struct {
		needs, wantAsked int // requests
		err              error
		paused, want     string
	}{
		"it is off":                {},
		"it obeys":                 {needs: 1, wantAsked: 1, want: "has shut down"},
		"it is still booting":      {needs: 3, wantAsked: 3, want: "has shut down"},
		"libvirt refuses at first": {needs: 2, wantAsked: 2, err: refused, want: "has shut down"},
		"it ignores the button":    {needs: 99, wantAsked: 6, want: "did not shut down in time"},
		"its user has paused it":   {needs: 99, wantAsked: 1, err: refused, paused: "user", want: "it is paused"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 55*time.Second)
			defer cancel()
			var log strings.Builder
			asked, freed := 0, false
			remainingGuest{
				log:      slog.New(slog.NewTextHandler(&log, nil)),
				isOff:    func(context.Context) bool { return asked >= c.needs },
				pausedBy: func() string { return c.paused },
				free:     func(context.Context) error { freed = asked == 0; return errors.New("QEMU is busy") },
				ask:      func(context.Context) error { asked++; return c.err },
			}.shutDown(ctx)
			if asked != c.wantAsked || freed != (asked > 0) || !strings.Contains(log.String(), c.want) {
				t.Errorf("%s: got %d requests, freed %v and %q, want %d and %q", name, asked, freed, &log, c.wantAsked, c.want)
			}
		})
	}
}

func TestHostShutdown(t *testing.T) {
	const uuid = "33333333-0000-4000-8000-000000000334"
	const record = `{"remaining": {"uuid": "` + uuid + `"}, "undefined": {}}`
	conn, err := libvirt.NewConnect("test:///default")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	defer func(files []string) { libvirtGuestsFiles = files }(libvirtGuestsFiles)

	for name, c := range map[string]struct {
		record, onShutdown, isEnabled string
		off                           bool
		code                          int
	}{
		"libvirt-guests shuts guests down": {record, "shutdown", "true", true, 0},
		"libvirt-guests is disabled":       {record, "suspend", "false", true, 0},
		"libvirt-guests saves guests":      {record, "suspend", "true", false, 0},
		"another guest has the name":       {`{"remaining": {"uuid": "other"}}`, "shutdown", "true", false, 0},
		"no guest was ever protected":      {"", "shutdown", "true", false, 0},
		"the record is damaged":            {"{", "shutdown", "true", false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			d, err := conn.DomainDefineXML(`<domain type='test'><name>remaining</name><uuid>` + uuid +
				`</uuid><memory>1024</memory><os><type>hvm</type></os></domain>`)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { d.Destroy(); d.Undefine(); d.Free() }()
			if err := d.Create(); err != nil {
				t.Fatal(err)
			}
			libvirtGuestsFiles = []string{tempScript(t, "settings", "ON_SHUTDOWN="+c.onShutdown)}
			t.Setenv("PATH", filepath.Dir(tempScript(t, "systemctl", "#!/bin/sh\n"+c.isEnabled)))
			data := t.TempDir()
			if c.record != "" {
				data = filepath.Dir(tempScript(t, "guests.json", c.record))
			}

			var out strings.Builder
			settings := tempScript(t, "hamgr.yaml", "libvirt_uri: test:///default\n")
			code := run(t.Context(), []string{"host-shutdown", "--config", settings, "--data", data}, &out, &out)
			if active, err := d.IsActive(); err != nil || active == c.off || code != c.code {
				t.Errorf("got active %v (%v) and exit code %d, want %v and %d\n%s", active, err, code, !c.off, c.code, &out)
			}
		})
	}
}
