package apiv1

import "time"

// CallTimeout is how long a client waits for a response. It exceeds the longest time that a server holds a request.
const CallTimeout = 45 * time.Second

// The HTTP headers of requests and responses.
const (
	// Forwarded marks a request that a node has forwarded to the leader, so that it is not forwarded again.
	Forwarded = "Hamgr-Forwarded"
	// OrderedBy identifies the user who made the request. In a forwarded request it also identifies the node.
	OrderedBy = "Hamgr-Ordered-By"
	// Repeats marks a request whose sender repeats it if the leader is busy. Other requests are not refused as busy.
	Repeats = "Hamgr-Repeats"
	// IndexSeen is set in the leader's response. It is the index of the cluster state after the request.
	IndexSeen = "Hamgr-Index"
)

// Octets is a binary response: its bytes are sent as they are, not as JSON.
type Octets []byte
