package blockjob

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// node is a node of QEMU's block graph, as query-named-block-nodes reports it.
type node struct {
	Name         string `json:"node-name"`
	Driver       string `json:"drv"`
	Filename     string `json:"file"`
	ReadOnly     bool   `json:"ro"`
	DetectZeroes string `json:"detect_zeroes"`
	Cache        struct {
		Direct  bool `json:"direct"`
		NoFlush bool `json:"no-flush"`
	} `json:"cache"`
	Bitmaps []bitmap `json:"dirty-bitmaps"`
	Image   struct {
		Size uint64 `json:"virtual-size"`
	} `json:"image"`

	child   *node // stores this node's data, or is what this node filters; nil for a protocol node
	covered bool  // it has zeroes below it; chainOf sets this
}

type bitmap struct {
	Name        string `json:"name"`
	DirtyBytes  uint64 `json:"count"`
	Granularity uint64 `json:"granularity"`
}

// bitmap returns the node's dirty bitmap with a name. n may be nil.
func (n *node) bitmap(name string) (b bitmap, found bool) {
	if n == nil {
		return bitmap{}, false
	}
	i := slices.IndexFunc(n.Bitmaps, func(b bitmap) bool { return b.Name == name })
	if i < 0 {
		return bitmap{}, false
	}
	return n.Bitmaps[i], true
}

// allocatedEverywhere reports whether a scan marks the whole node, including its holes. Some protocols, such as iSCSI
// and NBD, can report a hole as unallocated.
func (n *node) allocatedEverywhere() bool {
	switch n.Driver {
	case "file", "host_device", "rbd", "luks":
		return true
	case "raw":
		return n.child != nil && n.child.allocatedEverywhere()
	}
	return false
}

// chain is a disk's top node, followed by the nodes that it filters and by its backing images. It is not empty.
type chain []*node

func (c chain) bottom() *node { return c[len(c)-1] }

// links is an entry of query-blockstats, which is the one command that shows the graph's edges in all versions.
type links struct {
	Name    string `json:"node-name"`
	Child   *links `json:"parent"` // QEMU calls it the parent.
	Backing *links `json:"backing"`
	Device  string `json:"qdev"` // libvirt's alias, or a path that contains it; only for the top node of a drive
}

func (l links) isDriveOf(disk *libvirtxml.DomainDisk) bool {
	return disk.Alias != nil && slices.Contains(strings.Split(l.Device, "/"), disk.Alias.Name)
}

// nodes returns the nodes of all disks by name.
func (j Job) nodes(ctx context.Context) (map[string]*node, error) {
	var list []*node
	if err := j.Monitor.Execute(ctx, "query-named-block-nodes", map[string]any{"flat": true}, &list); err != nil {
		return nil, err
	}
	var edges []links
	if err := j.Monitor.Execute(ctx, "query-blockstats", map[string]any{"query-nodes": true}, &edges); err != nil {
		return nil, err
	}

	nodes := map[string]*node{}
	for _, n := range list {
		nodes[n.Name] = n
	}
	for _, e := range edges {
		if n := nodes[e.Name]; n != nil && e.Child != nil {
			n.child = nodes[e.Child.Name]
		}
	}
	return nodes, nil
}

// graph returns all nodes by name, and the top node of each drive.
func (j Job) graph(ctx context.Context) (nodes map[string]*node, drives []links, err error) {
	if nodes, err = j.nodes(ctx); err != nil {
		return nil, nil, err
	}
	err = j.Monitor.Execute(ctx, "query-blockstats", nil, &drives)
	return nodes, drives, err
}

// chain returns the chain of the job's disk.
func (j Job) chain(ctx context.Context) (chain, error) {
	nodes, drives, err := j.graph(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(drives, func(l links) bool { return l.Name == j.Node })
	if i < 0 {
		return nil, fmt.Errorf("no disk uses block node %s", j.Node)
	}
	return chainOf(&drives[i], nodes)
}

// chainOf returns the chain of a drive, without any zeroes below it.
func chainOf(drive *links, nodes map[string]*node) (c chain, err error) {
	for l := drive; l != nil; l = l.Backing {
		if nodes[l.Name] == nil {
			return nil, fmt.Errorf("QEMU did not report block node %s", l.Name)
		}
		c = append(c, nodes[l.Name])
		if l.Backing != nil && isZeroes(l.Backing.Name) {
			c.bottom().covered = true
			break
		}
	}
	return c, nil
}

// filter returns the node that QEMU has inserted above the job's source, and removes when the job ends.
func (j Job) filter(ctx context.Context, c chain) (*node, error) {
	nodes, err := j.nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		isSource := func(source *node) bool { return n.child != nil && n.child.Name == source.Name }
		if n.Driver == "mirror_top" && slices.ContainsFunc(c, isSource) {
			return n, nil
		}
	}
	return nil, errJobEnded
}
