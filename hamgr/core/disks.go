package core

import "cmp"

// A guest is rolled back when its definition names other disks than the ones that it last ran from, for example because
// a configuration management tool has redefined it. Its hosts detect this and report DisksOlder. From then on, no copy
// that has writes which the guest lacks may be deleted (protocol.MayDelete).

// DisksSince returns the initial Protection.DisksSince for a guest that is about to be protected. same means that the
// guest runs from the disks that it had at the end of its previous protection.
func (s State) DisksSince(uuid string, same bool) uint64 {
	if _, e := s.LastEnded(uuid); same && e.UUID != "" {
		return e.DisksSince
	}
	return s.GenerationFloor + 1
}

// LastEnded returns the latest protection of a guest that has ended, and the name that the guest had then. Both are
// zero if the cluster remembers none.
func (s State) LastEnded(uuid string) (name string, last Ended) {
	for other, e := range s.Ended {
		if e.UUID == uuid && e.Generation >= last.Generation {
			name, last = other, e
		}
	}
	return name, last
}

// PresentName returns the name under which the cluster knows a guest that once had the given name.
func (s State) PresentName(name, uuid string) string {
	if s.Protections[name].UUID == uuid {
		return name
	}
	for other, p := range s.Protections {
		if p.UUID == uuid {
			return other
		}
	}
	last, _ := s.LastEnded(uuid)
	return cmp.Or(last, name)
}

// MissingImageLevel is the first level with Remarks.MissingImage and Remarks.Edited.
const MissingImageLevel = 15

// noteDisks applies DisksOlder and DisksNewest. It records that a guest has been rolled back, or will be at its next
// start. With LeavesNewer the guest has already started, so its existing copies are protected from deletion. The
// command also applies to a guest whose protection has ended, and may then come from any host.
func noteDisks(s *State, c Command) (Event, bool, error) {
	text, node := c.Cause, ""
	if c.Kind == DisksNewest {
		text = ""
	}
	if c.Node != nil {
		node = c.Node.Name
	}

	if e := s.Ended[c.Domain]; s.Protections[c.Domain].UUID == "" && e.UUID != "" && e.Generation == c.Generation {
		changed := e.OlderDisks != text
		e.OlderDisks, e.OlderOn = text, node
		if text == "" {
			e.OlderOn = ""
		}
		if c.LeavesNewer && e.DisksSince <= e.Generation {
			e.DisksSince = s.GenerationFloor + 1
		}
		s.Ended = with(s.Ended, c.Domain, e)
		return Event{Domain: c.Domain, Node: node, Generation: e.Generation}, changed, nil
	}

	p, err := current(*s, c)
	if err != nil {
		return Event{}, false, err
	}
	changed := p.OlderDisks != text
	if changed && text == "" { // hosts may have refused the guest because of the older disks
		p.forgetRefusals()
	}

	p.OlderDisks = text
	if p.Phase == Off {
		p.MissingImage, p.Edited = c.MissingImage, c.Edited
	}
	if c.LeavesNewer {
		p.DisksSince = p.Generation
	}
	s.put(p)
	return Event{Domain: p.Domain, Node: p.Primary, Generation: p.Generation}, changed, nil
}
