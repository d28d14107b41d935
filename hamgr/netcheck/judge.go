package netcheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/detector/judge"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// survey is what the nodes have said of the network between them.
type survey struct {
	self    string
	port    int
	nodes   map[string]core.Node
	heard   map[string]detector.PeerStatus // by self
	reports map[string]apiv1.Paths         // of the nodes that have answered
	older   map[string]bool                // nodes whose hamgr does not know the question, nor answers datagrams
}

// fault is what is wrong at a node, as far as can be said where.
type fault struct {
	node     string
	what, do string // what ends before the names of the other nodes that it is about
}

// faults are all that are found, with the names of the other nodes that each is about.
func (s survey) faults() map[fault][]string {
	found := map[fault][]string{}
	add := func(f fault, other string) { found[f] = append(found[f], other) }
	for _, from := range slices.Sorted(maps.Keys(s.reports)) {
		if why := s.reports[from].Address; why != "" {
			found[fault{from, "the address of " + from + " may change: " + why, "rejoin " + from + " with a permanent address (hamgr join --addr)"}] = nil
		}
		first := apiv1.Path{} // to the same node, without Second
		for _, p := range s.reports[from].To {
			if !p.Second {
				first = p
			} else if first.To == p.To && first.Most == 0 && p.Most == 0 {
				continue // one firewall does both
			}
			if f, ok := s.judge(from, p); ok && f.node == from {
				add(f, p.To)
			} else if ok {
				add(f, from)
			}
		}
	}
	for _, other := range slices.Sorted(maps.Keys(s.older)) { // only heartbeats tell about these
		switch s.heard[other].State {
		case judge.Silent, judge.SecondPath:
			add(s.closed(s.self, "UDP"), other)
		case judge.Deaf:
			add(s.closed(other, "UDP"), s.self)
		}
	}
	return found
}

// judge says what is wrong on a path.
func (s survey) judge(from string, p apiv1.Path) (f fault, wrong bool) {
	answers := p.Most > 0 || s.older[p.To]
	switch {
	case p.Identity != "":
		return fault{p.To, "the certificate of " + p.To + " is rejected (" + p.Identity + ") by ", "rejoin " + p.To + " with hamgr join"}, true
	case p.Second && !answers && s.alive(p.To):
		return fault{p.To, "no packets reach the second_addr of " + p.To + " from ", "check that network, and the firewall of " + p.To + ", " + s.open("UDP")}, true
	case p.Second && !answers:
		return f, false
	case p.TCP != "" && p.Most > 0:
		return s.closed(p.To, "TCP"), true
	case p.TCP != "" && s.alive(p.To):
		return s.closed(p.To, "TCP", "UDP"), true
	case p.TCP == "" && !answers:
		return s.closed(p.To, "UDP"), true
	case p.Most > 0 && p.Most < p.MTU:
		return s.tooLarge(from, p), true
	}
	return f, false
}

// closed is a firewall that drops what others send to a node.
func (s survey) closed(node string, protocols ...string) fault {
	return fault{node, fmt.Sprintf("%s packets do not reach port %d of %s from ", strings.Join(protocols, " and "), s.port, node),
		"a firewall may be blocking them; on " + node + ", " + s.open(protocols...)}
}

func (s survey) open(protocols ...string) string {
	var ufw, firewalld []string
	for _, p := range protocols {
		port := fmt.Sprintf("%d/%s", s.port, strings.ToLower(p))
		ufw, firewalld = append(ufw, "ufw allow "+port), append(firewalld, "--add-port="+port)
	}
	return fmt.Sprintf("open port %d for %s: %s, or firewall-cmd %s (repeat with --permanent)", s.port, strings.Join(protocols, " and "), strings.Join(ufw, " and "), strings.Join(firewalld, " "))
}

// tooLarge is for packets that a node may send, and that get lost on the way.
func (s survey) tooLarge(from string, p apiv1.Path) fault {
	smaller := "a switch between them seems to allow only"
	for _, back := range s.reports[p.To].To {
		if back.To == from && back.Second == p.Second && back.MTU < p.MTU {
			smaller = fmt.Sprintf("%s on %s has", back.Device, p.To)
		}
	}
	return fault{from, fmt.Sprintf("%s on %s has an MTU of %d, but %s %d: larger packets do not reach ", p.Device, from, p.MTU, smaller, p.Most),
		fmt.Sprintf("set the same MTU on all hosts and switches of this network; as a workaround, run on %s: ip link set %s mtu %d", from, p.Device, p.Most)}
}

// alive says that a node gives a sign of life, whatever does not reach it.
func (s survey) alive(node string) bool {
	_, answered := s.reports[node]
	heard, known := s.heard[node]
	beats := known && (heard.State == judge.Alive || heard.State == judge.Deaf || heard.State == judge.SecondPath)
	return answered || s.older[node] || beats
}

// rows are for hamgr check on the node that has asked.
func (s survey) rows() (rows []apiv1.CheckResult) {
	add := func(ok bool, what, do string) {
		rows = append(rows, apiv1.CheckResult{Name: "network", OK: ok, Detail: what, Advice: do})
	}
	for _, f := range s.sorted() {
		add(false, f.what, f.do)
	}
	var fine []string
	least := 0
	for _, p := range s.reports[s.self].To {
		switch n := s.nodes[p.To]; {
		case p.Second:
		case s.older[p.To]:
			add(true, "hamgr on "+p.To+" is too old to support the network test", "upgrade it")
		case p.TCP != "" && p.Most == 0 && !s.alive(p.To):
			add(n.Drained || n.Leaving, p.To+" does not respond on TCP or UDP port "+fmt.Sprint(s.port), "start hamgr there; if it is already running, "+s.open("TCP", "UDP"))
		default:
			fine = append(fine, p.To)
			if least == 0 || p.Most < least {
				least = p.Most
			}
		}
	}
	if len(rows) == 0 && len(fine) > 0 {
		add(true, fmt.Sprintf("%s can reach each other, MTU %d", list(append(fine, "this host")), least), "")
	}
	return rows
}

// sorted are the faults in the order of their nodes, and complete.
func (s survey) sorted() (all []fault) {
	for f, others := range s.faults() {
		slices.Sort(others)
		f.what += list(slices.Compact(others))
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b fault) int { return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.what, b.what)) })
	return all
}

// list has names as people write them.
func list(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

func cmpPath(a, b apiv1.Path) int {
	return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(map[bool]int{true: 1}[a.Second], map[bool]int{true: 1}[b.Second]))
}
