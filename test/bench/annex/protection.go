package annex

// Protection is the way in which a function's state is replicated.
type Protection int

// The protections.
const (
	None   Protection = iota // no replication
	Buffer                   // changed entries are sent; see vnf.Buffer
	Replay                   // packets are sent; see vnf.Replay
)

func (p Protection) String() string { return []string{"unprotected", "buffer", "replay"}[p] }

// Protections lists all protections.
var Protections = []Protection{None, Buffer, Replay}
