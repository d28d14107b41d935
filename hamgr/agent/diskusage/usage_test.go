package diskusage

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// fakeSource has a definition of every guest, and a copy of generation 2.
type fakeSource struct{ err error }

func (f fakeSource) pools(context.Context) (map[string]image.Pool, error) {
	return map[string]image.Pool{"a": {Type: "dir", Dir: "/a"}, "b": {Type: "fs", Dir: "/b"}, "c": {Type: "rbd"}}, f.err
}

func (f fakeSource) guestImages(context.Context, core.Protection) ([]string, error) {
	return []string{"/image"}, f.err
}

func (f fakeSource) copies(core.Protection) ([]diskstore.Copy, error) {
	var c diskstore.Copy
	c.Dir, c.DirGeneration, c.Info.Files = "/2", 2, []string{"/2/vda"}
	c.Info.Hello = &wire.Hello{Disks: []wire.Disk{{}, {Backing: &wire.Image{File: "/base"}}}}
	return []diskstore.Copy{{}, c}, f.err
}

func TestUsageFollowsTheGuest(t *testing.T) {
	const none, guest, replica = "[] []", "[/image] []", "[] [/2 /2/vda /base]"
	spare, broken := core.Spare{Node: "h1"}, context.DeadlineExceeded
	synctest.Test(t, func(t *testing.T) {
		s := &survey{node: &node.Node{Config: node.Config{Name: "h1", DiskDir: "/disks"}}}
		for _, step := range []struct {
			name   string
			owner  core.Owner
			spare  core.Spare
			former string
			err    error
			want   string
		}{
			{name: "a replica", owner: core.Owner{Backup: "h1", Generation: 2}, want: replica},
			{
				name: "a dead disk", owner: core.Owner{Backup: "h1", Generation: 2, Phase: core.Protected},
				err: broken, want: replica,
			},
			{name: "an unknown new copy", owner: core.Owner{Backup: "h1", Generation: 3}, err: broken, want: none},
			{name: "only an older copy", owner: core.Owner{Backup: "h1", Generation: 4}, want: none},
			{name: "arriving", owner: core.Owner{Primary: "h1"}, former: "h2", want: none},
			{name: "running", owner: core.Owner{Primary: "h1"}, want: guest},
			{name: "without libvirt", owner: core.Owner{Primary: "h1", Generation: 5}, err: broken, want: guest},
			{name: "running elsewhere", owner: core.Owner{Phase: core.Solo}, spare: spare, want: none},
			{name: "off", owner: core.Owner{Phase: core.Off}, spare: spare, want: replica},
			{name: "starting", owner: core.Owner{Phase: core.Recovering}, spare: spare, want: replica},
			{name: "lost", owner: core.Owner{Phase: core.Lost}, spare: spare, want: replica},
			{name: "off on other hosts", owner: core.Owner{Phase: core.Off}, want: none},
		} {
			p := core.Protection{Order: core.Order{Domain: "g1"}, Owner: step.owner}
			p.Spare, p.Former, s.source = step.spare, step.former, fakeSource{step.err}
			u := s.usage(t.Context(), core.State{Protections: map[string]core.Protection{"g1": p}})
			got, want := fmt.Sprint(u.Guests["g1"], u.Replicas["g1"], u.Pools), step.want+" map[:/disks a:/a b:/b]"
			if got != want {
				t.Errorf("%s: got %s, want %s", step.name, got, want)
			}
		}
	})
}

func TestWatchFeedsTheMonitor(t *testing.T) {
	libvirt, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer libvirt.Close()
	info, err := libvirt.Inspect(t.Context(), "test")
	check.Must(t, err)

	p := core.Protection{Order: core.Order{Domain: "test", UUID: info.UUID}, Owner: core.Owner{Primary: "h1"}}
	cluster := &clustertest.Stub{Current: core.State{Index: 1, Protections: map[string]core.Protection{"test": p}}}
	config := node.Config{Name: "h1", RunDir: t.TempDir(), DiskDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	n := node.New(config, cluster)
	n.Libvirt, libvirt.Images.Shared = libvirt, Images(info.Domain)
	go Watch(t.Context(), n)

	check.Until(t, "disk_dir and the guest's image are watched", func() bool {
		part := n.Storage.Of(libvirt.Images.Shared[0])
		return n.Storage.Of(n.DiskDir).Health == core.HealthOK && part.Shared && slices.Contains(part.Guests, "test")
	})
}

func TestFilesOfAnEmptyReplica(t *testing.T) {
	if got := replicaFiles(core.Protection{}, nil); got != nil {
		t.Errorf("without a copy: got %q, want nothing", got)
	}

	var c diskstore.Copy
	c.Dir = "/2"
	if got, want := replicaFiles(core.Protection{}, []diskstore.Copy{c}), []string{"/2"}; !slices.Equal(got, want) {
		t.Errorf("without a Hello: got %q, want %q", got, want)
	}
}
