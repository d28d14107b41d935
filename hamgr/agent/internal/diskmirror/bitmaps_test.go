package diskmirror

import (
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	goqemu "github.com/digitalocean/go-qemu/qmp"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/test/check"
)

// bitmapMonitor is a QEMU with one disk that knows only the names of its dirty bitmaps.
type bitmapMonitor struct {
	goqemu.Monitor
	names map[string]bool
}

func (m bitmapMonitor) Run(command []byte) ([]byte, error) {
	var c struct {
		Arguments struct {
			Actions []struct {
				Type string
				Data struct{ Name string }
			}
		}
	}
	if err := json.Unmarshal(command, &c); err != nil {
		return nil, err
	}
	for _, a := range c.Arguments.Actions {
		switch a.Type {
		case "block-dirty-bitmap-add":
			m.names[a.Data.Name] = true
		case "block-dirty-bitmap-remove":
			delete(m.names, a.Data.Name)
		}
	}
	var list []any
	for name := range m.names {
		list = append(list, map[string]any{"name": name})
	}
	return json.Marshal(map[string]any{"return": []any{map[string]any{"node-name": "vda", "dirty-bitmaps": list}}})
}

// TestBitmapStaysUntilItsSuccessorIsCommitted checks that a backup host can always resume from its last commit.
func TestBitmapStaysUntilItsSuccessorIsCommitted(t *testing.T) {
	qemu := bitmapMonitor{names: map[string]bool{}}
	b := &bitmaps{
		ctx: t.Context(), session: "s", monitor: qmp.New(qemu), disks: []mirror.Disk{{Node: "vda"}},
		queue: newQueue(t.Context(), func(error) {}), drains: &drainLocks{}, log: slog.New(slog.DiscardHandler),
	}
	for _, step := range []struct {
		open, committed uint64
		want            []string
	}{
		{2, 1, []string{"hamgr-s-2"}},
		{4, 2, []string{"hamgr-s-2", "hamgr-s-4"}},
		{5, 3, []string{"hamgr-s-2", "hamgr-s-4"}},
		{6, 4, []string{"hamgr-s-4", "hamgr-s-6"}},
	} {
		for b.queue.open().epoch < step.open {
			_, err := b.queue.endEpoch()
			check.Must(t, err)
		}
		b.due = time.Time{}
		b.committed(step.committed)
		b.wait()
		if got := slices.Sorted(maps.Keys(qemu.names)); !slices.Equal(got, step.want) {
			t.Fatalf("after the commit of epoch %d: got the bitmaps %v, want %v", step.committed, got, step.want)
		}
	}
}
