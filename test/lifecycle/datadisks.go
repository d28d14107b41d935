package main

import (
	"fmt"
	"maps"
	"slices"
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
	// host has the only image of a disk that is not live. Once the guest has left that host, the disk is optional:
	// hamgr may drop it from the definition.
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
