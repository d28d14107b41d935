package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Who is a node. A host becomes one by a certificate of the cluster's authority. For each name, one certificate
// counts: the newest that was given, or none once the node was removed. A node that gets another one, as it has another address, has
// both until it has registered with the new one (Node.Certificate): it may never have got that.

// Admits says that a certificate, by its fingerprint, is that of a node. A manager that nothing is noted of is one that begins the
// cluster, and has not registered yet.
func (s State) Admits(node, certificate string) bool {
	counts, noted := s.Certificates[node]
	if !noted && !isUser(node) {
		_, manager := s.Managers[node]
		return manager || s.Index == 0
	}
	return counts != "" && (certificate == counts || certificate == s.Nodes[node].Certificate) && certificate != ""
}

// admit notes the certificate of a host that joins. A name that is in use is not given again, but to its own host, which has another address.
func admit(s *State, c Command) (Event, bool, error) {
	if c.Node == nil || c.Node.Name == "" || c.Certificate == "" {
		return Event{}, false, fmt.Errorf("%w: %s needs a node and its certificate", ErrBadCommand, c.Kind)
	}
	old, known := s.Nodes[c.Node.Name]
	if known && (!c.Renews || old.ID != c.Node.ID) {
		return Event{}, false, fmt.Errorf("%w: %q is the host at %s; if that host no longer exists, remove it first with hamgr node remove", ErrNodeNameTaken, old.Name, old.Addr)
	}
	revoke(s, c)
	s.Certificates = with(s.Certificates, c.Node.Name, c.Certificate)
	return Event{Node: c.Node.Name}, !known, nil
}

// removeNode takes a node out of the cluster that has no part in it any more, or whose host is gone for good: the leader treats a
// node that was removed as dead (Cluster.View). Its certificate is refused from then on.
func removeNode(s *State, c Command) (Event, bool, error) {
	if c.Node == nil || c.Node.Name == "" {
		return Event{}, false, fmt.Errorf("%w: %s lacks a node", ErrBadCommand, c.Kind)
	}
	name := c.Node.Name
	if _, known := s.Nodes[name]; !known && s.Certificates[name] == "" { // it may have joined, and never run
		return Event{}, false, unknownNode(name)
	}
	if _, manager := s.Managers[name]; manager {
		return Event{}, false, fmt.Errorf("%w: %s is a manager; run hamgr manager remove first", ErrNodeBusy, name)
	}
	if !c.HostDown && s.Busy()[name] {
		return Event{}, false, fmt.Errorf("%w: %s has guests or replicas; run hamgr drain first, and hamgr unprotect for guests that are lost, or off on a host that is down", ErrNodeBusy, name)
	}
	s.clearReportDrains(name)
	s.forgetParts(name)
	revoke(s, c)
	s.Certificates = with(s.Certificates, name, "")
	former := s.Nodes[name]
	s.Nodes = maps.Clone(s.Nodes)
	delete(s.Nodes, name)
	s.keepEarlierDrains(former)
	return Event{Node: name}, true, nil
}

// Hosts are the nodes that can have guests, in order.
func (s State) Hosts() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.Nodes)), func(name string) bool { return s.Nodes[name].Witness })
}

func isUser(name string) bool { return strings.Contains(name, "/") }

// changeUser notes which certificate of a user counts from now on, and no other of theirs, or that none does.
func changeUser(s *State, c Command) (Event, bool, error) {
	if c.Node == nil || !isUser(c.Node.Name) || (c.Kind == AddUser) != (c.Certificate != "") {
		return Event{}, false, fmt.Errorf("%w: %s needs a user as role/name, and a certificate when adding one", ErrBadCommand, c.Kind)
	}
	name := c.Node.Name
	if s.Certificates[name] == c.Certificate {
		return Event{}, false, nil
	}
	_, who, _ := strings.Cut(name, "/")
	s.Certificates = maps.Clone(s.Certificates)
	maps.DeleteFunc(s.Certificates, func(other, _ string) bool { return strings.HasSuffix(other, "/"+who) }) // in whatever role
	if c.Certificate != "" {
		s.Certificates = with(s.Certificates, name, c.Certificate)
	}
	noteExpiry(s, c)
	return Event{Node: name}, true, nil
}

// SetManagers makes part of the state who the managers are, by name, with their management
// addresses: Raft has agreed on them with its entry at index. The same ones again are no
// change.
func SetManagers(s *State, index uint64, managers map[string]string) {
	s.Index = index
	if maps.Equal(s.Managers, managers) {
		return
	}
	if !slices.Equal(s.Voters(), slices.Sorted(maps.Keys(managers))) {
		s.ManagersIndex, s.HandingOver = index, len(managers) == 2 && s.onlyManagerRetires()
	}
	s.Managers = maps.Clone(managers)
}

// Voters are the names of the managers, in order.
func (s State) Voters() []string { return slices.Sorted(maps.Keys(s.Managers)) }

// LeaseIndex is the index up to which a host must know what was decided to hold a lease
// (package lease, R2).
func (s State) LeaseIndex() uint64 { return max(s.OwnersIndex, s.ManagersIndex) }

// Majority is how many of so many managers decide.
func Majority(managers int) int { return managers/2 + 1 }

// CheckName says why n cannot be the node of that name.
func (s State) CheckName(n Node) error {
	old, known := s.Nodes[n.Name]
	if known && old.ID != n.ID && old.Addr != n.Addr {
		return fmt.Errorf("%w: %q is the host at %s; give the host at %s another name", ErrNodeNameTaken, n.Name, old.Addr, n.Addr)
	}
	return nil
}

// managerEvent only leaves an event: Raft itself agrees on who the managers are (Manage).
func managerEvent(_ *State, c Command) (Event, bool, error) {
	if c.Node == nil || c.Node.Name == "" {
		return Event{}, false, fmt.Errorf("%w: %s lacks a node", ErrBadCommand, c.Kind)
	}
	return Event{Node: c.Node.Name}, true, nil
}

// Busy are the nodes that have a part in a protection.
func (s State) Busy() map[string]bool {
	busy := map[string]bool{}
	for _, p := range s.Protections {
		busy[p.Primary], busy[p.Backup], busy[p.Former] = true, true, true
	}
	return busy
}

// HasWitness reports whether any node is a witness.
func (s State) HasWitness() bool { return len(s.Hosts()) < len(s.Nodes) }

// SealsDefinitions reports whether guest definitions must be encrypted before a witness sees them. That is so
// whenever there is a witness.
func (s State) SealsDefinitions() bool { return s.HasWitness() }
