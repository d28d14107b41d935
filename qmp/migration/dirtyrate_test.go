package migration

import (
	"cmp"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

func TestDirtyRate(t *testing.T) {
	const (
		old       = `{"status": "measured", "dirty-rate": 999}`
		measuring = `{"status": "measuring"}`
		measured  = `{"status": "measured", "dirty-rate": 48}`
	)
	for _, tc := range []struct {
		name, state string
		memoryMiB   uint64   // 0 means 128
		answers     []string // to query-dirty-rate; the last one repeats
		wantSamples int      // 0: no measurement is started
		wantErr     string
	}{
		{name: "small guest", answers: []string{old, measuring, measured}, wantSamples: 16384},
		{name: "large guest", memoryMiB: 64 << 10, answers: []string{old, measured}, wantSamples: 1024},
		{name: "huge guest", memoryMiB: 4 << 20, answers: []string{old, measured}, wantSamples: 128},
		{name: "in progress", answers: []string{measuring, measured}},
		{name: "tiny guest", memoryMiB: 16, answers: []string{measured}, wantErr: "no pages"},
		{name: "paused", state: "paused", wantErr: "not running"},
		{name: "unsupported", wantErr: "QEMU refused query-dirty-rate"},
		{name: "endless", answers: []string{measuring}, wantErr: "did not finish"},
		{name: "no rate", answers: []string{old, `{"status": "measured"}`}, wantSamples: 16384, wantErr: "no pages"},
		{name: "no sample", answers: []string{measuring, `{"status": "measured", "dirty-rate": -1}`},
			wantErr: "no pages"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var request struct {
					Samples int `json:"sample-pages"`
				}
				monitor := qmptest.NewMonitor(func(name string, args json.RawMessage, _ []*os.File) (any, error) {
					switch {
					case name == "query-status":
						return map[string]string{"status": cmp.Or(tc.state, "running")}, nil
					case name == "calc-dirty-rate":
						return nil, json.Unmarshal(args, &request)
					case len(tc.answers) == 0:
						return nil, &qmptest.Error{Class: "CommandNotFound", Desc: name}
					}
					answer := json.RawMessage(tc.answers[0])
					tc.answers = tc.answers[min(1, len(tc.answers)-1):]
					return answer, nil
				})

				got, err := DirtyRate(t.Context(), qmp.New(monitor), cmp.Or(tc.memoryMiB, 128)<<20)
				if request.Samples != tc.wantSamples {
					t.Errorf("got %d samples per GiB, want %d", request.Samples, tc.wantSamples)
				}
				if tc.wantErr == "" && (err != nil || got != 48<<20) {
					t.Errorf("got %d and error %v, want 48 MiB/s", got, err)
				}
				if tc.wantErr != "" && (err == nil || !strings.Contains(err.Error(), tc.wantErr)) {
					t.Errorf("got error %v, want %q", err, tc.wantErr)
				}
			})
		})
	}
}
