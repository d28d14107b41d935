package detector

import "time"

// Each direction of each path is a UDP flow of its own. A stateful firewall considers a flow established only after it
// has seen a reply, and firewalld drops all other flows while it reloads. The receiver of heartbeats therefore replies
// to their source port. The reply carries no information, and is not a sign of life.
const (
	replyMessage = "\x00\x00\x00\x00hHR1"
	// replyInterval limits how long a flow stays unestablished after a firewall has started or lost its state.
	replyInterval = time.Second
)

// replies holds the last reply on one path to each node.
type replies map[string]lastReply

type lastReply struct {
	incarnation uint64
	at          time.Time
}

// due reports whether an authentic heartbeat needs a reply, and if so, records the reply. A restarted daemon has a new
// source port, so it gets a reply immediately.
func (r replies) due(p packet, now time.Time) bool {
	last := r[p.Sender]
	if p.Incarnation <= last.incarnation && now.Sub(last.at) < replyInterval {
		return false
	}
	r[p.Sender] = lastReply{max(p.Incarnation, last.incarnation), now}
	return true
}
