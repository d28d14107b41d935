package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"
)

// A data disk is one that steps attach and detach. It contains only a label, with its serial number and the number of
// the guest's last write to it. The guest reports the labels of its attached disks, and the others are found by
// searching the hosts' files, so the model does not depend on where hamgr keeps them.

const (
	dataDiskMiB = 1
	imageDir    = "/var/lib/libvirt/images"
	// foreignWrite marks an image that has the path of a data disk on another host, and belongs to somebody else.
	foreignWrite = 999999
)

// scopes select the running guest, the definition for its next start, or both.
var (
	scopes     = []string{"both", "live", "pending"}
	scopeFlags = map[string]string{"both": "--live --config", "live": "--live", "pending": "--config"}
)

// dataTargets are few, so that a new disk soon gets the target of a detached one.
var dataTargets = []string{"vdw", "vdx", "vdy", "vdz"}

type dataDisk struct {
	serial, target string
	write          int  // the number in its label
	live           bool // attached to the running guest
	next           bool // in the definition for the next start
	// host has the only image of a disk that is not live. Once the guest has left that host, the disk is optional: hamgr
	// may drop it from the definition.
	host     string
	optional bool
}

func (d dataDisk) label() string { return fmt.Sprintf("lifecycle %s %d.", d.serial, d.write) }

// dataDisks is the model of one guest's data disks.
type dataDisks struct {
	list    []dataDisk
	made    int
	kept    []string            // the labels of detached, replaced and foreign images, which must stay on some host
	foreign map[string][]string // the paths of the foreign images, by host
}

func (m *dataDisks) attached() []dataDisk {
	return slices.DeleteFunc(slices.Clone(m.list), func(d dataDisk) bool { return !d.live })
}

// pending reports whether the next start may attach a disk, which the replica then lacks.
func (m *dataDisks) pending() bool {
	return slices.ContainsFunc(m.list, func(d dataDisk) bool { return d.next && !d.live })
}

// snapshot returns the disks that the guest gets from a backup that is made now.
func (m *dataDisks) snapshot() []dataDisk {
	disks := m.attached()
	for i := range disks {
		disks[i].next = true
	}
	return disks
}

// replace is for a restore, which keeps the images that it replaces.
func (m *dataDisks) replace(restored []dataDisk) {
	for _, d := range m.list {
		m.kept = append(m.kept, d.label())
	}
	m.list = slices.Clone(restored)
}

// retire moves the disks that the guest no longer has to the list of kept images.
func (m *dataDisks) retire() {
	m.list = slices.DeleteFunc(m.list, func(d dataDisk) bool {
		if !d.live && !d.next {
			m.kept = append(m.kept, d.label())
		}
		return !d.live && !d.next
	})
}

func (m *dataDisks) runsOn(host string) {
	for i := range m.list {
		if d := &m.list[i]; d.live {
			d.host, d.optional = host, false
		} else if d.host != host {
			d.optional = true
		}
	}
}

// forgive forgets the images that a failed step may have lost or misused.
func (m *dataDisks) forgive() { m.kept, m.foreign = nil, nil }

// observe compares the labels that the guest reads with the model. A boot may have applied the pending changes.
func (m *dataDisks) observe(labels map[string]string, booted bool, mayLose int) error {
	unchanged, applied, known := true, booted, 0
	for i := range m.list {
		d := &m.list[i]
		got, has := labels[d.serial]
		unchanged, applied = unchanged && has == d.live, applied && (has == d.next || d.optional)
		if !has {
			continue
		}
		known++
		want, oldest := d.label(), d.write-mayLose
		for got != d.label() && d.write > oldest {
			d.write--
		}
		if got != d.label() {
			d.write += mayLose
			return fmt.Errorf("its disk %s has the label %q, want %q", d.serial, got, want)
		}
	}
	if known != len(labels) || !unchanged && !applied {
		return fmt.Errorf("it has the data disks %q, want %+v", slices.Sorted(maps.Keys(labels)), m.list)
	}
	for i := range m.list {
		_, m.list[i].live = labels[m.list[i].serial]
	}
	m.retire()
	return nil
}

// observeDefinition compares the definition for the next start with the model. images has each disk's path by its
// serial number.
func (m *dataDisks) observeDefinition(host string, images map[string]string) error {
	for serial, path := range images {
		if slices.Contains(m.foreign[host], path) {
			return fmt.Errorf("its next start on %s would attach %s, which is somebody else's image", host, path)
		}
		if !slices.ContainsFunc(m.list, func(d dataDisk) bool { return d.serial == serial && d.next }) {
			return fmt.Errorf("its next start would attach the detached disk %s", serial)
		}
	}
	for i := range m.list {
		d := &m.list[i]
		if _, has := images[d.serial]; !has && d.optional {
			d.next = false
		} else if !has && d.next {
			return fmt.Errorf("its next start would lack the disk %s", d.serial)
		}
	}
	m.retire()
	return nil
}

func (c *cluster) writeLabels(ctx context.Context, g *guest) error {
	for i := range g.data.list {
		if d := &g.data.list[i]; d.live {
			d.write++
			q := url.Values{"serial": {d.serial}, "text": {d.label()}}
			if err := c.ask(ctx, g, "/disk/labels?"+q.Encode(), new(any)); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkLabels repeats the comparison, because the guest needs a moment to notice a new disk.
func (c *cluster) checkLabels(ctx context.Context, g *guest, booted bool) error {
	return c.eventually(ctx, func() error {
		var labels map[string]string
		if err := c.ask(ctx, g, "/disk/labels", &labels); err != nil {
			return err
		}
		return g.data.observe(labels, booted, g.mayLose)
	})
}

func (c *cluster) checkDefinedDisks(ctx context.Context, g *guest) error {
	text, err := c.output(ctx, g.host, "virsh dumpxml --inactive "+g.name)
	var domain libvirtxml.Domain
	if err := errors.Join(err, domain.Unmarshal(text)); err != nil {
		return err
	}
	images := map[string]string{}
	for _, disk := range domain.Devices.Disks {
		if disk.Serial != "" && disk.Source != nil && disk.Source.File != nil {
			images[disk.Serial] = disk.Source.File.File
		}
	}
	return g.data.observeDefinition(g.host, images)
}

// searchScript prints FILE:LABEL for each image of a data disk. A file may be deleted during the search.
const searchScript = `find /var/lib/hamgr/disks ` + imageDir + ` -type f -size -3M \
-exec grep -aoH 'lifecycle [a-z0-9-]* [0-9]*\.' {} + || true`

// checkKeptDisks fails if the last write to a disk that is not attached exists on no host, or if it exists only in
// disk_dir and hamgr disks does not show where.
func (c *cluster) checkKeptDisks(ctx context.Context) error {
	files := map[string][]string{} // by label
	for _, host := range c.bed.Nodes() {
		text, err := c.output(ctx, host, searchScript)
		if err != nil {
			return err
		}
		for line := range strings.Lines(text) {
			file, label, _ := strings.Cut(strings.TrimSpace(line), ":")
			files[label] = append(files[label], file)
		}
	}
	return c.eachGuest(ctx, func(ctx context.Context, g *guest) error {
		labels := slices.Clone(g.data.kept)
		for _, d := range g.data.list {
			if !d.live {
				labels = append(labels, d.label())
			}
		}
		if len(labels) == 0 {
			return nil
		}
		listing, err := c.output(ctx, g.host, "hamgr disks "+g.name)
		if err != nil {
			return err
		}
		return findLabels(labels, files, listing)
	})
}

func findLabels(labels []string, files map[string][]string, listing string) error {
	findable := func(file string) bool {
		return strings.HasPrefix(file, imageDir) || strings.Contains(listing, filepath.Dir(file))
	}
	for _, label := range labels {
		if len(files[label]) == 0 {
			return fmt.Errorf("no host has the image with the label %q any more", label)
		}
		if !slices.ContainsFunc(files[label], findable) {
			return fmt.Errorf("hamgr disks does not list the label %q, which is in %q", label, files[label])
		}
	}
	return nil
}

// changeDisks runs virsh attach-disk or detach-disk. Changing the running guest needs hamgr solo.
func (c *cluster) changeDisks(ctx context.Context, g *guest, scope, command string) error {
	script := "virsh " + command + " " + scopeFlags[scope]
	if scope != "pending" {
		script = "hamgr solo " + g.name + " -- " + script
	}
	return c.sh(ctx, g.host, "%s", script)
}

// attach follows "Grow or add a disk" in docs/recipes.md. The backup host has another image at the same path, and the
// other hosts have none.
func (c *cluster) attach(ctx context.Context, g *guest, scope string) error {
	m := &g.data
	free := slices.IndexFunc(dataTargets, func(target string) bool {
		return !slices.ContainsFunc(m.list, func(d dataDisk) bool { return d.target == target })
	})
	if free < 0 {
		return c.detachDisk(ctx, g, &m.list[0], m.list[0].live, m.list[0].next)
	}
	m.made++
	d := dataDisk{
		serial: fmt.Sprint(g.name, "-d", m.made), target: dataTargets[free], host: g.host,
		live: scope != "pending", next: scope != "live",
	}
	foreign, path := dataDisk{serial: d.serial, write: foreignWrite}, imageDir+"/"+d.serial+".raw"
	if m.foreign == nil {
		m.foreign = map[string][]string{}
	}
	m.list, m.kept = append(m.list, d), append(m.kept, foreign.label())
	m.foreign[g.backup] = append(m.foreign[g.backup], path)
	g.userImages[g.host] = append(g.userImages[g.host], path)
	const create = "printf '%s' > %s; truncate -s %dM %[2]s"
	return inOrder(
		func() error { return c.sh(ctx, g.host, create, d.label(), path, dataDiskMiB) },
		func() error { return c.sh(ctx, g.backup, create, foreign.label(), path, dataDiskMiB) },
		func() error {
			return c.changeDisks(ctx, g, scope, fmt.Sprintf("attach-disk %s %s %s --serial %s", g.name, path, d.target, d.serial))
		},
	)
}

// detach detaches the oldest suitable disk. If there is none, it attaches one and moves it into disk_dir first.
func (c *cluster) detach(ctx context.Context, g *guest, scope string) error {
	live, next := scope != "pending", scope != "live"
	i := slices.IndexFunc(g.data.list, func(d dataDisk) bool { return (d.live || !live) && (d.next || !next) })
	if i >= 0 {
		return c.detachDisk(ctx, g, &g.data.list[i], live, next)
	}
	return inOrder(
		func() error { return c.attach(ctx, g, "both") },
		func() error { return c.settle(ctx) },
		func() error { return c.move(ctx, g, "backup") },
		func() error { return c.settle(ctx) },
		func() error { return c.write(ctx, g) },
		func() error { return c.detach(ctx, g, scope) },
	)
}

func (c *cluster) detachDisk(ctx context.Context, g *guest, d *dataDisk, live, next bool) error {
	scope, command := "both", "detach-disk "+g.name+" "+d.target
	switch {
	case !next:
		scope = "live"
	case !live:
		scope = "pending"
	}
	d.live, d.next = d.live && !live, d.next && !next
	g.data.retire()
	return c.changeDisks(ctx, g, scope, command)
}
