package protocol

import "github.com/hamgr/hamgr/hamgr/core"

// ChecksDisks reports whether a node checks that the named guest uses its newest disks. It does so if it is the guest's
// primary, or still has the guest after its protection has ended. uuid is that of the node's domain with this name, or
// empty if there is none, and active says whether that domain has a QEMU.
func ChecksDisks(node, name string, s core.State, uuid string, active bool) bool {
	if p := s.Protections[name]; p.UUID != "" {
		return p.UUID == uuid && p.Primary == node && p.Phase != core.Recovering
	}

	// The UUIDs are not compared, because the guest may have been defined again.
	e := s.Ended[name]
	stillHere := uuid != "" && (e.Primary == node || active)
	return e.UUID != "" && (stillHere || e.OlderOn == node)
}

// DiskFinding is the result of comparing a guest's disks with its newest ones.
type DiskFinding struct {
	Warning   string // empty unless the guest runs from outdated disks, or will after its next start
	RunsOlder bool   // it already runs from them
	Replaced  bool   // somebody may have exchanged its images
	Missing   string // the path of a missing image of a guest that is off
	Edited    bool   // that guest has other settings than its replica
}

// DiskReport returns the command that tells the cluster of a finding, and whether the cluster needs to be told.
func DiskReport(node, name string, s core.State, found DiskFinding) (c core.Command, needed bool) {
	// newerKept is true if the cluster already keeps the newer disks from being deleted.
	p, e := s.Protections[name], s.Ended[name]
	knownWarning, generation, newerKept := p.OlderDisks, p.Generation, p.DisksSince >= p.Generation
	if p.UUID == "" {
		knownWarning, generation, newerKept = e.OlderDisks, e.Generation, e.DisksSince > e.Generation
		if e.OlderOn != "" && e.OlderOn != node && found.Warning == "" { // The known warning is about another host.
			return c, false
		}
	}

	c = core.Command{
		Kind: core.DisksNewest, Domain: name, Generation: generation, Node: &core.Node{Name: node},
		Cause:       "its definition points to its newest disks",
		LeavesNewer: found.Replaced || found.RunsOlder && !newerKept,
	}
	if found.Warning != "" {
		c.Kind, c.Cause = core.DisksOlder, found.Warning
	}
	if p.Phase == core.Off && s.Level() >= core.MissingImageLevel {
		c.MissingImage = core.CleanText(found.Missing)
		c.Edited = found.Edited || p.Edited && p.Transfer.Active() // A copy is noted before the cluster learns of its end.
	}
	return c, found.Warning != knownWarning || c.LeavesNewer || c.MissingImage != p.MissingImage || c.Edited != p.Edited
}
