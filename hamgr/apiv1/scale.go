package apiv1

import "github.com/hamgr/hamgr/hamgr/core"

// ScaleCreateRequest asks for a scale group: guests that serve one network function together.
type ScaleCreateRequest struct {
	Group string `json:"group"`
	// Members are domains of any nodes. The first one runs and serves. The others are copies of it with other MACs, and are started where
	// they are defined; nobody hears them yet.
	Members []string `json:"members"`
	// Own are addresses that only one member has, by domain.
	Own map[string][]string `json:"own,omitempty"`
	// ClientSide is for guests that translate addresses: the bridge on their clients' side.
	ClientSide   string `json:"client_side,omitempty"`
	WatchSeconds *int   `json:"watch_s,omitempty"` // for how long a flow may be silent, and so for how long flows are watched first; none: DefaultScaleWatch
	Least        int    `json:"least,omitempty"`   // with Most: how many members serve, as their load asks for
	Most         int    `json:"most,omitempty"`
}

// DefaultScaleWatch is more than Linux's connection tracking remembers a silent UDP flow, in seconds.
const DefaultScaleWatch = 300

// ScaleRequest says who is to serve from now on.
type ScaleRequest struct {
	Serve []string `json:"serve,omitempty"` // domains; the others are shut down when their last flow has ended. Empty: who is heard now
	// More is 1 to have one member more serve, -1 for one less, instead of Serve: for a program that knows of the load.
	More int `json:"more,omitempty"`
	// Replace ends the group once the others are off.
	Replace         bool `json:"replace,omitempty"`
	DeadlineSeconds int  `json:"deadline_s,omitempty"` // after which old flows are cut; 0: never
}

// ScaleStats are what the host of a member measures.
type ScaleStats struct {
	Flows         int    `json:"flows"`
	Old           int    `json:"old"`             // of these, in slots of others: it is needed until they have ended
	OldestSeconds int    `json:"oldest_s"`        // the age of the oldest of these
	Delivered     uint64 `json:"delivered"`       // packets
	SentOn        uint64 `json:"sent_on"`         // packets that came here and belong to others
	CPU           int    `json:"cpu_percent"`     // of all its virtual CPUs
	Dropped       uint64 `json:"dropped"`         // packets that its network card did not take in time
	Slots         []int  `json:"slots,omitempty"` // who gets the new flows of a slot by the tables of this host, which follow the managers; none: not known
	Problem       string `json:"problem,omitempty"`
}

// ScaleGroup is a scale group with what its hosts measure.
type ScaleGroup struct {
	core.ScaleGroup
	Members []ScaleMember `json:"members"`
	Waits   string        `json:"waits,omitempty"` // for what, until new flows go where they are to go
}

// ScaleMember is a member of one.
type ScaleMember struct {
	core.ScaleMember
	Share int         `json:"share_percent"` // of the new flows
	Stats *ScaleStats `json:"stats,omitempty"`
}

// FunctionMeeting is what the primary and the backup of a network function exchange through their hosts.
type FunctionMeeting struct {
	Generation  uint64 `json:"generation"`
	Certificate string `json:"certificate"`    // the fingerprint of the sender's certificate
	Port        uint16 `json:"port,omitempty"` // on which the backup listens
}
