package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

func TestReadImagesReportsWhyQEMUExited(t *testing.T) {
	const reason = "Could not open backing file"
	emulator := filepath.Join(t.TempDir(), "qemu")
	check.Must(t, os.WriteFile(emulator, []byte("#!/bin/sh\necho '"+reason+"' >&2\nexit 1\n"), 0o700))
	_, _, err := ReadImages(t.Context(), nil, time.Minute, emulator, []Image{{Name: "vda", Path: "/srv/vda", Format: "qcow2"}})
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want an error that contains %q", err, reason)
	}
}

func TestStopEndsAnExportWithoutExaminingImages(t *testing.T) {
	const stop, remove = "nbd-server-stop", "block-dirty-bitmap-remove"
	for name, c := range map[string]struct {
		exports  string
		disabled error // the result of disabling the bitmap
		want     []string
	}{
		"nothing":          {`[]`, errors.New("not found"), nil},
		"only the bitmap":  {`[]`, nil, []string{stop, remove}},
		"an export":        {`[{"id": "hamgr-vda"}]`, errors.New("busy"), []string{stop, remove}},
		"a foreign export": {`[{"id": "backup"}]`, nil, []string{remove}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			monitor := qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
				switch command {
				case "query-block-jobs":
					return []job{}, nil
				case "query-block-exports":
					return json.RawMessage(c.exports), nil
				case "query-blockstats":
					return []node{{Name: "vda"}}, nil
				case "block-dirty-bitmap-disable":
					return nil, c.disabled
				}
				got = append(got, command)
				return struct{}{}, nil
			})

			if err := Stop(t.Context(), qmp.New(monitor)); err != nil || !slices.Equal(got, c.want) {
				t.Errorf("got %v after the commands %v, want %v", err, got, c.want)
			}
		})
	}
}

// The end of ReadChanges sends a command for each block node, and a guest with 16 disks has dozens of them.
func TestReadChangesWaitsForASlowQEMUToStop(t *testing.T) {
	for _, c := range []struct {
		name        string
		perNode     time.Duration
		interrupted bool
		wantErr     bool
		wantWithin  time.Duration
	}{
		{"slow", 250 * time.Millisecond, false, false, time.Minute},
		{"too slow", 2 * time.Second, false, true, time.Minute},
		{"interrupted", 250 * time.Millisecond, true, true, stopTimeout},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				qemu := qmp.New(qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
					switch command {
					case "query-block-exports":
						return []any{}, nil
					case "query-blockstats":
						return make([]node, 48), nil
					case "block-dirty-bitmap-disable":
						time.Sleep(c.perNode)
					}
					return nil, nil
				}))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				began := time.Now()
				err := ReadChanges(ctx, qemu, nil, "", func([]net.Conn) error {
					if c.interrupted {
						cancel()
					}
					return nil
				})
				if took := time.Since(began); (err != nil) != c.wantErr || took > c.wantWithin {
					t.Errorf("got %v after %v, want an error: %t, within %v", err, took, c.wantErr, c.wantWithin)
				}
				time.Sleep(c.perNode) // The last command may still be running.
			})
		})
	}
}

func TestMarkIsNamedOnlyAfterItHasBegun(t *testing.T) {
	for name, c := range map[string]struct {
		disks   []Disk
		refused string // a command
	}{
		"no disks":         {},
		"refused bitmap":   {disks: twoDisks, refused: "block-dirty-bitmap-add"},
		"refused draining": {disks: twoDisks, refused: "transaction"},
	} {
		t.Run(name, func(t *testing.T) {
			q := &fakeJob{refusals: map[string]error{c.refused: errors.New("refused")}}
			err := Mark(t.Context(), q.client(), c.disks, func() string {
				t.Error("got a request for the name, want none")
				return "m"
			})
			if wantErr := c.refused != ""; (err != nil) != wantErr {
				t.Errorf("got %v, want an error: %t", err, wantErr)
			}
		})
	}
}

func TestUnmarkSparesKeptAndForeignBitmaps(t *testing.T) {
	var got struct{ Actions []action }
	monitor := qmptest.NewMonitor(func(command string, args json.RawMessage, _ []*os.File) (any, error) {
		if command == "transaction" {
			return nil, json.Unmarshal(args, &got)
		}
		return []node{{Name: "a", Bitmaps: []bitmap{{Name: "foreign"}, {Name: jobs + "kept"}, {Name: jobs + "old"}}}}, nil
	})

	check.Must(t, Unmark(t.Context(), qmp.New(monitor), func(name string) bool { return name == "kept" }))
	want := []action{{Type: "block-dirty-bitmap-remove", Data: map[string]any{"node": "a", "name": jobs + "old"}}}
	if !reflect.DeepEqual(got.Actions, want) {
		t.Errorf("got the actions %v, want %v", got.Actions, want)
	}
}
