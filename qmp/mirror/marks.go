package mirror

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/qmp"
)

// A transaction waits for all disk requests, and query-named-block-nodes examines every image, including that of an
// unused CD. Both stop the whole guest for as long as any of its storage is stalled. Except for ListMarks and
// CopyMarks, the functions in this file send only commands that touch no storage, so they are safe to call regularly.

// DiskMark is the dirty bitmap of one mark on one block node.
type DiskMark struct{ Node, Name string }

// OnDisks returns the bitmaps that make up a mark.
func OnDisks(disks []Disk, name string) (list []DiskMark) {
	for _, d := range disks {
		list = append(list, DiskMark{d.Node, name})
	}
	return list
}

// ListMarks returns the bitmaps of all marks, whichever process has added them. It examines every image.
func ListMarks(ctx context.Context, c *qmp.Client) (marks []DiskMark, err error) {
	list, err := nodes(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("list the dirty bitmaps: %w", err)
	}
	for _, n := range list {
		for _, b := range n.Bitmaps {
			if name, ours := strings.CutPrefix(b.Name, jobs); ours {
				marks = append(marks, DiskMark{n.Name, name})
			}
		}
	}
	return marks, nil
}

// Guard is a disabled dirty bitmap, with its full name. Its node exists only for as long as some condition holds.
type Guard struct{ Node, Bitmap string }

// CopyMarks gives a node all marks of another one that has the same size, or none after an error. It fails unless the
// guard exists at that very moment. It can be repeated. It examines every image, and waits for the guest's disk requests.
func CopyMarks(ctx context.Context, c *qmp.Client, from, to string, guard Guard) error {
	list, err := nodes(ctx, c)
	if err != nil {
		return err
	}
	bitmaps := map[string][]bitmap{}
	for _, n := range list {
		bitmaps[n.Name] = n.Bitmaps
	}

	var actions []action
	for _, b := range bitmaps[from] {
		name, ours := strings.CutPrefix(b.Name, jobs)
		if !ours || !b.Recording {
			continue
		}
		if !slices.ContainsFunc(bitmaps[to], func(other bitmap) bool { return other.Name == b.Name }) {
			actions = append(actions, newBitmap(Disk{Node: to, Granularity: b.Granularity}, name))
		}
		fill := merge(Disk{Node: to}, name, name)
		fill.Data["bitmaps"] = []map[string]string{{"node": from, "name": b.Name}}
		actions = append(actions, fill)
	}
	if len(actions) == 0 {
		return nil
	}
	check := action{"block-dirty-bitmap-disable", map[string]any{"node": guard.Node, "name": guard.Bitmap}}
	return transaction(ctx, c, slices.Insert(actions, 0, check))
}

// StartMark starts a mark that has no name yet. It covers every write that reaches one of the disks from now on. A
// write that has reached its disk already may still be on its way to a mirror's server.
func StartMark(ctx context.Context, c *qmp.Client, disks []Disk) error {
	for _, d := range disks {
		if err := newBitmap(d, nameless).run(ctx, c); err != nil {
			return fmt.Errorf("add a dirty bitmap to disk %s: %w", d.Name, err)
		}
	}
	return nil
}

// NameMark names the mark that StartMark has started.
//
// QEMU cannot rename a bitmap, so each is merged into a new one. If that is interrupted, the new bitmap lacks writes
// that only the nameless one has. ReadChanges therefore completes the merge, and RemoveMarks removes the nameless one
// last.
func NameMark(ctx context.Context, c *qmp.Client, disks []Disk, name string) error {
	for _, d := range disks {
		for _, a := range []action{newBitmap(d, name), merge(d, nameless, name), removal(d.Node, nameless)} {
			if err := a.run(ctx, c); err != nil {
				return fmt.Errorf("name the dirty bitmap of disk %s: %w", d.Name, err)
			}
		}
	}
	return nil
}

// completeMark repairs a mark in case NameMark was interrupted. Other marks only gain writes that they have already.
func completeMark(ctx context.Context, c *qmp.Client, disks []Disk, name string) error {
	for _, d := range disks {
		// QEMU refuses the merge if there is no nameless bitmap.
		if err := qmp.UnlessRefused(merge(d, nameless, name).run(ctx, c)); err != nil {
			return fmt.Errorf("complete the dirty bitmap of disk %s: %w", d.Name, err)
		}
	}
	return nil
}

// Unfinished returns the bitmaps that StartMark and NameMark can leave behind after an error. name may be empty.
func Unfinished(disks []Disk, name string) []DiskMark {
	if name == "" {
		return OnDisks(disks, nameless)
	}
	return slices.Concat(OnDisks(disks, nameless), OnDisks(disks, name))
}

// RemoveMarks removes those of the bitmaps that exist.
func RemoveMarks(ctx context.Context, c *qmp.Client, marks []DiskMark) error {
	for _, unnamed := range []bool{false, true} {
		for _, m := range marks {
			if (m.Name == nameless) != unnamed {
				continue
			}
			if err := qmp.UnlessRefused(removal(m.Node, m.Name).run(ctx, c)); err != nil {
				return fmt.Errorf("remove the dirty bitmap %s of node %s: %w", m.Name, m.Node, err)
			}
		}
	}
	return nil
}

func removal(node, mark string) action {
	return action{"block-dirty-bitmap-remove", map[string]any{"node": node, "name": jobs + mark}}
}

// run sends the action as a command of its own.
func (a action) run(ctx context.Context, c *qmp.Client) error {
	return c.Execute(ctx, a.Type, a.Data, nil)
}
