package apiv1

import (
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// HostCondition is unreachable, daemon-down, isolated, second-network, faulty, stopping, draining, drained, unknown or
// up.
type HostCondition string

// The conditions of a node. It has the first one that applies.
const (
	HostUnreachable   HostCondition = "unreachable"
	HostDaemonDown    HostCondition = "daemon-down"
	HostIsolated      HostCondition = "isolated"
	HostSecondNetwork HostCondition = "second-network"
	HostFaulty        HostCondition = "faulty" // one of its parts is
	HostStopping      HostCondition = "stopping"
	HostDraining      HostCondition = "draining" // guests or replicas have yet to leave it
	HostDrained       HostCondition = "drained"
	HostUnknown       HostCondition = "unknown" // the responding node does not monitor it
	HostUp            HostCondition = "up"
)

// HostVerdict is a node's condition, as all views show it.
type HostVerdict struct {
	Condition HostCondition `json:"condition"`
	Text      string        `json:"text"` // for people
	Tone      Tone          `json:"tone"`
	Why       string        `json:"why,omitempty"`
	Next      string        `json:"next,omitempty"` // what to do
	Down      bool          `json:"down,omitempty"` // it takes no requests
	Guests    int           `json:"guests"`
	Replicas  int           `json:"replicas"`
	Left      []string      `json:"left,omitempty"`   // what a drain has not moved yet
	Faults    []string      `json:"faults,omitempty"` // its faulty parts

	GuestsUnknown bool `json:"guests_unknown,omitempty"` // it cannot be asked for its unprotected guests
}

// ofState has the verdict for each NodeStatus.State that is a fault.
var ofState = map[NodeState]HostVerdict{
	NodeSilent:      {Condition: HostUnreachable, Text: "unreachable", Tone: ToneBad, Down: true},
	NodeProcessDown: {Condition: HostDaemonDown, Text: "daemon down", Tone: ToneBad, Down: true},
	NodeDeaf:        {Condition: HostIsolated, Text: "isolated", Tone: ToneBad, Down: true},
	NodeSecondPath:  {Condition: HostSecondNetwork, Text: "second network only", Tone: ToneWarn},
}

var partNames = map[core.PartKind]string{
	core.StoragePart: "storage", core.StatePart: "state disk", core.NetworkPart: "guest network",
}

// AssessHosts is the part of Assess that sets the verdicts of the nodes.
func (s *Status) AssessHosts() {
	guests, replicas, reasons := map[string]int{}, map[string]int{}, map[string]reason{}
	members := core.State{Nodes: map[string]core.Node{}}
	for _, n := range s.Nodes {
		members.Nodes[n.Name] = n.Node
	}
	for i := range s.Protections {
		guests[s.Protections[i].Primary]++
		replicas[judgeReplica(members, s.Protections[i].Protection).Host]++
	}
	for _, p := range s.Problems {
		if r := reasons[p.Host]; p.Guest == "" && !p.Advisory {
			r.note(p.Message, p.Advice)
			reasons[p.Host] = r
		}
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		v := s.judgeHost(*n)
		v.Guests, v.Replicas = guests[n.Name], replicas[n.Name]
		v.GuestsUnknown = v.Down && !n.Witness
		v.Why, v.Next = reasons[n.Name].why, reasons[n.Name].next
		n.Verdict = v
	}
}

func (s *Status) judgeHost(n NodeStatus) HostVerdict {
	v := ofState[n.State]
	also := func(c HostCondition, text string, tone Tone) {
		if v.Condition == "" {
			v.Condition, v.Tone = c, tone
		}
		v.Text = strings.TrimPrefix(v.Text+", "+text, ", ")
	}

	var worst core.Part
	for _, r := range s.Parts[n.Name] {
		if !r.Health.Faulty() {
			continue
		}
		v.Faults = append(v.Faults, r.Describe(n.Name))
		if worst.Health != core.HealthFailed {
			worst = r.Part
		}
	}
	if text := partNames[worst.Kind] + " " + string(worst.Health); worst.Health == core.HealthFailed {
		also(HostFaulty, text, ToneBad)
	} else if len(v.Faults) > 0 {
		also(HostFaulty, text, ToneWarn)
	}

	if n.Drained || n.Leaving {
		v.Left, _ = s.leftOn(n.Name, false)
	}
	switch {
	case n.Leaving:
		also(HostStopping, "stopping", ToneBusy)
	case len(v.Left) > 0:
		also(HostDraining, "draining", ToneBusy)
	case n.Drained:
		also(HostDrained, "drained", ToneQuiet)
	case v.Condition != "":
	case n.State == NodeAlive:
		also(HostUp, "up", ToneGood)
	default:
		also(HostUnknown, "unknown", ToneQuiet)
	}
	return v
}
