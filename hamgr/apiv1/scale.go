package apiv1

import "github.com/hamgr/hamgr/hamgr/core"

// ScaleCreateRequest creates a scale group, which is a set of guests that serve one network function together.
type ScaleCreateRequest struct {
	Group string `json:"group"`
	// Members are guests on any hosts. The first one is running and serving. The others are clones of it with different
	// MAC addresses. They are started where they are defined, but are isolated from the network at first.
	Members []string `json:"members"`
	// Own lists the addresses that belong to a single member, by guest.
	Own map[string][]string `json:"own,omitempty"`
	// ClientSide is the bridge that faces the clients. It is only for guests that translate addresses.
	ClientSide string `json:"client_side,omitempty"`
	// WatchSeconds is how long a flow may be idle, and therefore how long existing flows are observed before the group
	// is changed. The default is DefaultScaleWatch.
	WatchSeconds *int `json:"watch_s,omitempty"`
	// Least and Most enable automatic scaling by load, between these numbers of serving members.
	Least int `json:"least,omitempty"`
	Most  int `json:"most,omitempty"`
}

// DefaultScaleWatch is in seconds. It is longer than Linux's connection tracking keeps an idle UDP flow.
const DefaultScaleWatch = 300

// ScaleRequest changes which members of a scale group serve.
type ScaleRequest struct {
	// Serve lists the members that receive new flows. The others are shut down when their last flow has ended. If it is
	// empty, the members that are currently connected serve.
	Serve []string `json:"serve,omitempty"`
	// More is an alternative to Serve for external autoscalers: 1 adds a serving member, and -1 removes one.
	More int `json:"more,omitempty"`
	// Replace dissolves the group once the other members are off.
	Replace         bool `json:"replace,omitempty"`
	DeadlineSeconds int  `json:"deadline_s,omitempty"` // after this time, old flows are cut off; 0 means never
}

// ScaleStats contains a host's measurements of one scale group member.
type ScaleStats struct {
	Flows int `json:"flows"`
	// Old counts the flows in slots that now belong to other members. The member must run until they have ended.
	Old           int    `json:"old"`
	OldestSeconds int    `json:"oldest_s"`    // the age of the oldest of those flows
	Delivered     uint64 `json:"delivered"`   // packets delivered to the member
	SentOn        uint64 `json:"sent_on"`     // packets forwarded to other members
	CPU           int    `json:"cpu_percent"` // the load of all its vCPUs together
	Dropped       uint64 `json:"dropped"`     // packets that its interface did not accept in time
	// Slots has the member that receives each slot's new flows, according to this host's tables. These lag behind the
	// cluster state. It is empty if they are unknown.
	Slots   []int  `json:"slots,omitempty"`
	Problem string `json:"problem,omitempty"`
}

// ScaleGroup is a scale group with the measurements of its members.
type ScaleGroup struct {
	core.ScaleGroup
	Members []ScaleMember `json:"members"`
	Waits   string        `json:"waits,omitempty"` // what must happen before new flows are distributed as requested
}

// ScaleMember is a member of a ScaleGroup.
type ScaleMember struct {
	core.ScaleMember
	Share int         `json:"share_percent"` // its share of the new flows
	Stats *ScaleStats `json:"stats,omitempty"`
}
