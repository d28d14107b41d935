package mirror

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/test/check"
)

// fakeBitmaps is a QEMU whose guest writes a new block to each disk before every command.
type fakeBitmaps struct {
	blocks   map[DiskMark][]int
	commands []string
	limit    int // the connection breaks after so many commands, unless it is 0
}

var twoDisks = []Disk{{Name: "vda", Node: "a"}, {Name: "vdb", Node: "b"}}

func newFakeBitmaps() (*fakeBitmaps, *qmp.Client) {
	q := &fakeBitmaps{blocks: map[DiskMark][]int{}}
	return q, qmp.New(qmptest.NewMonitor(q.answer))
}

func (q *fakeBitmaps) answer(command string, args json.RawMessage, _ []*os.File) (any, error) {
	if q.limit > 0 && len(q.commands) >= q.limit {
		return nil, qmptest.ErrHangup
	}
	q.commands = append(q.commands, command)
	for m := range q.blocks {
		q.blocks[m] = append(q.blocks[m], len(q.commands))
	}

	var a struct {
		Node, Name, Target string
		Bitmaps            []string
	}
	_ = json.Unmarshal(args, &a) // Some commands have no arguments.
	mark := func(bitmap string) DiskMark { return DiskMark{a.Node, strings.TrimPrefix(bitmap, jobs)} }
	switch command {
	case "block-dirty-bitmap-add":
		q.blocks[mark(a.Name)] = []int{}
	case "block-dirty-bitmap-remove":
		if q.blocks[mark(a.Name)] == nil {
			return nil, errors.New("not found")
		}
		delete(q.blocks, mark(a.Name))
	case "block-dirty-bitmap-merge":
		if q.blocks[mark(a.Bitmaps[0])] == nil {
			return nil, errors.New("not found")
		}
		q.blocks[mark(a.Target)] = slices.Concat(q.blocks[mark(a.Target)], q.blocks[mark(a.Bitmaps[0])])
	case "query-block-exports", "query-blockstats":
		return []any{}, nil
	case "query-named-block-nodes":
		return []node{{Name: "a", Bitmaps: []bitmap{{Name: "foreign"}, {Name: jobs + "ours"}}}}, nil
	}
	return nil, nil
}

func TestInterruptedMarkLacksNoWrite(t *testing.T) {
	const named, done = 7, 9 // the numbers of commands after which both disks have the mark, and Mark returns
	for limit := 1; limit <= done; limit++ {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			q, c := newFakeBitmaps()
			q.limit = limit
			var began int
			err := Mark(t.Context(), c, twoDisks, func() string {
				began = len(q.commands)
				return "m"
			})
			if (err == nil) != (limit == done) || limit > 2 && q.commands[began-1] != "transaction" {
				t.Fatalf("got %v after %v, want a drain before the name, and an error if it was interrupted", err, q.commands)
			}
			if limit < named {
				return
			}

			q.limit = 0
			check.Must(t, ReadChanges(t.Context(), c, twoDisks, "m", func([]net.Conn) error { return nil }))
			for _, m := range OnDisks(twoDisks, "m") {
				for block := began; block <= limit; block++ {
					if !slices.Contains(q.blocks[m], block) {
						t.Errorf("got the blocks %v on node %s, want also %d", q.blocks[m], m.Node, block)
					}
				}
			}
		})
	}
}

func TestMarkIsNotReadUnlessItIsKnownToBeComplete(t *testing.T) {
	unknown := &qmptest.Error{Class: "CommandNotFound", Desc: "not found"}
	q := &fakeJob{refusals: map[string]error{"block-dirty-bitmap-merge": unknown}}
	err := ReadChanges(t.Context(), q.client(), twoDisks, "m", func([]net.Conn) error { return nil })
	if !errors.Is(err, qmp.ErrUnknownCommand) {
		t.Errorf("got %v, want the error of the merge", err)
	}
}

func TestNamelessBitmapIsRemovedLast(t *testing.T) {
	q, c := newFakeBitmaps()
	q.blocks = map[DiskMark][]int{{"a", "m"}: {}, {"b", "m"}: {}, {"b", nameless}: {}}
	q.limit = 2
	err := RemoveMarks(t.Context(), c, Unfinished(twoDisks, "m"))
	if got := slices.Collect(maps.Keys(q.blocks)); err == nil || !slices.Equal(got, []DiskMark{{"b", nameless}}) {
		t.Errorf("got %v and the bitmaps %v, want an error and only the nameless one", err, got)
	}

	q.limit = 0
	check.Must(t, RemoveMarks(t.Context(), c, Unfinished(twoDisks, "")))
	if len(q.blocks) > 0 {
		t.Errorf("got the bitmaps %v, want none", q.blocks)
	}
}

func TestListMarksOmitsForeignBitmaps(t *testing.T) {
	_, c := newFakeBitmaps()
	got, err := ListMarks(t.Context(), c)
	if want := []DiskMark{{"a", "ours"}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}

func TestEachRefusedStepOfAMarkIsReported(t *testing.T) {
	list := func(c *qmp.Client) error { _, err := ListMarks(t.Context(), c); return err }
	start := func(c *qmp.Client) error { return StartMark(t.Context(), c, twoDisks) }
	name := func(c *qmp.Client) error { return NameMark(t.Context(), c, twoDisks, "m") }
	for _, c := range []struct {
		call    func(*qmp.Client) error
		command string
	}{
		{list, "query-named-block-nodes"}, {start, "block-dirty-bitmap-add"},
		{name, "block-dirty-bitmap-add"}, {name, "block-dirty-bitmap-merge"}, {name, "block-dirty-bitmap-remove"},
	} {
		q := &fakeJob{refusals: map[string]error{c.command: errors.New("refused")}}
		err := c.call(q.client())
		if got, ok := errors.AsType[*qmp.CommandError](err); !ok || got.Command != c.command {
			t.Errorf("got %v, want the refusal of %s", err, c.command)
		}
	}
}

func TestMarkWithoutANameLeavesOnlyTheNamelessBitmaps(t *testing.T) {
	if got, want := Unfinished(twoDisks, ""), OnDisks(twoDisks, nameless); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
