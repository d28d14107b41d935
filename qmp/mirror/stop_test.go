package mirror

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

// fakeJob is a QEMU with one mirror job.
type fakeJob struct {
	paused, cancelled bool
	dirty             bool             // its bitmap has marks until it is resumed
	resumesNeeded     int              // until the job reports that it is in sync
	refusals          map[string]error // by command
}

func (q *fakeJob) client() *qmp.Client { return qmp.New(qmptest.NewMonitor(q.answer)) }

func (q *fakeJob) answer(command string, _ json.RawMessage, _ []*os.File) (any, error) {
	if err := q.refusals[command]; err != nil {
		return nil, err
	}
	switch command {
	case "job-pause":
		q.paused = true
	case "job-resume":
		q.paused, q.dirty, q.resumesNeeded = false, false, max(0, q.resumesNeeded-1)
	case "block-job-cancel":
		q.cancelled = true
	case "query-named-block-nodes":
		if q.dirty {
			return json.RawMessage(`[{"dirty-bitmaps": [{"count": 65536}]}]`), nil
		}
		return json.RawMessage(`[{"node-name": "vda", "dirty-bitmaps": [{"name": "` + Changes + `"}]}]`), nil
	case "query-blockstats":
		return []node{{Name: "vda"}}, nil
	case "query-block-exports":
		return []any{}, nil
	case "query-block-jobs":
		if q.cancelled {
			return []job{}, nil
		}
		j := job{ID: jobs + "vda", Ready: true, Synced: new(q.resumesNeeded == 0)}
		if q.paused {
			j.Status = "standby"
		}
		return []job{j}, nil
	}
	return nil, nil
}

func TestParkWaitsUntilTheJobIsInSync(t *testing.T) {
	for _, q := range []*fakeJob{{resumesNeeded: 2}, {dirty: true}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			check.Must(t, Park(ctx, q.client()))
			if !q.paused || q.dirty || q.resumesNeeded > 0 {
				t.Errorf("got %+v, want a job that is paused and in sync", q)
			}
		})
	}
}

func TestUnknownCommandIsAnError(t *testing.T) {
	for _, c := range []struct {
		command       string
		run           func(context.Context, *qmp.Client) error
		resumesNeeded int
	}{
		{"job-pause", Park, 0},
		{"transaction", Park, 0},
		{"query-named-block-nodes", Park, 0},
		{"job-resume", Park, 1},
		{"job-resume", Stop, 0},
		{"block-job-cancel", Stop, 0},
		{"block-job-cancel", Stop, 1},
		{"nbd-server-stop", Stop, 0},
		{"query-block-exports", Stop, 0},
		{"query-blockstats", Stop, 0},
		{"block-dirty-bitmap-disable", Stop, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			unknown := &qmptest.Error{Class: "CommandNotFound", Desc: "not found"}
			q := &fakeJob{resumesNeeded: c.resumesNeeded, refusals: map[string]error{c.command: unknown}}
			if err := c.run(ctx, q.client()); err == nil || !strings.Contains(err.Error(), c.command) {
				t.Errorf("got %v from a QEMU without %s, want an error that names the command", err, c.command)
			}
		})
	}
}

func TestStopIgnoresRefusalsOfCommandsThatAreNotNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusal := &qmptest.Error{Class: "GenericError", Desc: "it is already in that state"}
		q := &fakeJob{refusals: map[string]error{"job-resume": refusal, "nbd-server-stop": refusal}}
		check.Must(t, Stop(t.Context(), q.client()))
		if !q.cancelled {
			t.Error("the job was not cancelled")
		}
	})
}
