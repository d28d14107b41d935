package core

// A guest goes back in time when its definition names other disks than those from which it ran last: a tool for configurations may have defined it anew. Its hosts
// notice that (domain.LookAtDisks), and no copy with what the guest lacks then is removed (protocol.Superseded).

// DisksSince is Protection.DisksSince for a guest that is about to be protected. same says that it runs from the disks that it had last.
func (s State) DisksSince(domain, uuid string, same bool) uint64 {
	if !s.KnowsDisks() {
		return 0
	}
	if e := s.Ended[domain]; same && e.UUID == uuid {
		return e.DisksSince
	}
	return s.GenerationFloor + 1
}

// KnowsDisks says that all nodes understand what is noted about disks.
func (s State) KnowsDisks() bool { return s.Level() >= Since["Protection.disks_since"] }

// noteDisks keeps how a guest goes back in time, or will at its next start. LeavesNewer says that it has been started so: what it had before stays.
// That also concerns a guest whose protection is over, on any host.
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
		if e.OlderDisks, e.OlderOn = text, node; text == "" {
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
	if changed && text == "" { // the older disks may have been their reason
		p.forgetRefusals()
	}
	if p.OlderDisks = text; c.LeavesNewer {
		p.DisksSince = p.Generation
	}
	s.Protections = with(s.Protections, p.Domain, p)
	return Event{Domain: p.Domain, Node: p.Primary, Generation: p.Generation}, changed, nil
}
