package site

import (
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/storage"
)

// The size of each guest, and the free capacity of each host.
const (
	guestMemory = 4 << 30
	guestDisk   = 40 << 30
	freeMemory  = 256 << 30
	freeDisk    = 4 << 40
)

const (
	managers    = 3
	maxHosts    = 250 // Each has an address in one /24 network.
	bufferEvery = 10  // One guest in so many is in buffer mode, and the others are in restart mode.
)

// Size is the number of a site's hosts and guests.
type Size struct{ Hosts, Guests int }

// ParseSize reads a size such as 8/200.
func ParseSize(text string) (z Size, err error) {
	_, err = fmt.Sscanf(text, "%d/%d", &z.Hosts, &z.Guests)
	if err != nil || z.String() != text || z.Hosts < managers || z.Hosts > maxHosts || z.Guests < z.Hosts {
		return z, fmt.Errorf("invalid size %q; write HOSTS/GUESTS, with %d to %d hosts and at least as many guests",
			text, managers, maxHosts)
	}
	return z, nil
}

func (z Size) String() string { return fmt.Sprintf("%d/%d", z.Hosts, z.Guests) }

// Host returns the name of a host. They are counted from 0, and the first three are the managers.
func Host(i int) string { return fmt.Sprintf("h%02d", i+1) }

// Guest returns the name of a protected guest. They are counted from 0.
func Guest(i int) string { return fmt.Sprintf("app-%05d", i) }

// Unprotected returns the name of one of the unprotected guests, of which the first host has any number.
func Unprotected(i int) string { return fmt.Sprintf(unprotectedName, i) }

const unprotectedName = "new-%d"

func address(i int) string { return fmt.Sprint("127.33.0.", i+1) }

func uuid(i int) string { return fmt.Sprintf("6f1c2a9e-0000-4000-8000-%012x", i) }

// State returns a healthy cluster that has run for a while. Guests and replicas are spread evenly.
func (z Size) State() core.State {
	s := core.State{
		Index: 1000, Nodes: map[string]core.Node{}, Protections: map[string]core.Protection{},
		Managers: map[string]string{}, Certificates: map[string]string{}, Parts: map[string][]core.PartRecord{},
	}
	boot, then := storage.BootID(), time.Now().UTC().Add(-time.Hour)
	for i := range z.Hosts {
		s.Nodes[Host(i)] = core.Node{
			Name: Host(i), ID: "id-" + Host(i), Addr: address(i), Version: version, Boot: boot,
			RunID: core.NewRunID(uuid(i)), Started: 1,
		}
	}
	for i := range managers {
		s.Managers[Host(i)] = address(i)
	}
	for i := range z.Guests {
		s.Protections[Guest(i)] = z.protection(i, s.Nodes, then)
	}

	for host := range s.Nodes {
		for _, part := range partsOf(s, host) {
			s.Parts[host] = append(s.Parts[host], core.PartRecord{Part: part, Since: then})
		}
	}
	for i := range 256 {
		s.Events = append(s.Events, core.Event{
			Index: uint64(i + 1), Time: then, Kind: core.Verified, Domain: Guest(i % z.Guests), Node: Host(0), Generation: 3,
		})
	}
	return s
}

// protection returns a guest with one disk, which was last backed up and verified at the given time.
func (z Size) protection(i int, nodes map[string]core.Node, then time.Time) (p core.Protection) {
	host, onHost := i%z.Hosts, i/z.Hosts
	p.Domain, p.UUID, p.Mode, p.Input, p.Epoch = Guest(i), uuid(i), core.ModeRestart, true, core.DefaultEpoch
	p.Memory, p.Disks, p.Pools, p.MaxPause = guestMemory, true, map[string]uint64{"default": guestDisk}, 20
	p.Origins = origins(p.Domain)
	p.Primary, p.Backup = Host(host), Host((host+1+onHost%(z.Hosts-1))%z.Hosts)
	p.Home, p.BackupRunID, p.Phase, p.Generation, p.Since = p.Primary, nodes[p.Backup].Boot, core.Protected, 3, then
	if (onHost+host)%bufferEvery == 0 {
		p.Mode, p.BackupRunID = core.Buffer, nodes[p.Backup].RunID
	}

	p.OutputFenced, p.Verified = true, core.Verification{Time: then, Backup: p.Backup, Bytes: guestDisk}
	claim := core.BackupClaim{Serial: 90, Node: p.Backup, Dir: "/srv/backup", Run: then, Renewed: then, Done: true}
	p.BackupDirs, p.Backups = []core.BackupClaim{claim}, core.BackupHistory{
		Succeeded: then, OverdueAfter: 36 * time.Hour, Claim: claim,
		Newest: core.BackupPlace{Node: p.Backup, Path: "/srv/backup/" + p.Domain + "/" + then.Format("2006-01-02T150405Z")},
	}
	return p
}

func origins(guest string) map[string]core.Origin {
	return map[string]core.Origin{"vda": {Path: "/var/lib/libvirt/images/" + guest + ".qcow2", Format: "qcow2"}}
}

// partsOf returns the guest network and the file system that a host would report.
func partsOf(s core.State, host string) []core.Part {
	network := core.Part{Kind: core.NetworkPart, Name: "br0", Device: "eth0", Health: core.HealthOK}
	for name, p := range s.Protections {
		switch host {
		case p.Primary:
			network.Guests = append(network.Guests, name)
		case p.Backup:
			network.Replicas = append(network.Replicas, name)
		}
	}
	slices.Sort(network.Guests)
	slices.Sort(network.Replicas)

	disk := network
	disk.Kind, disk.Name, disk.Device, disk.Pools = core.StoragePart, "/var/lib", "sda", []string{"", "default"}
	return []core.Part{network, disk}
}
