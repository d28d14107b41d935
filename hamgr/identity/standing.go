package identity

// Standing is how far a node trusts a certificate that the cluster's CA has signed.
type Standing int

// The standings, from least to most trusted.
const (
	// Refused is a certificate that was revoked or replaced, or that the cluster does not know.
	Refused Standing = iota
	// Unconfirmed is a certificate that this node does not know, at a time when its knowledge may be out of date. The
	// owner may be a leader that joined while this node was down, so it can use Raft.
	Unconfirmed
	// Unregistered belongs to a configured node for which the cluster has no certificate yet. That happens when a
	// cluster starts, and after the managers have lost their logs.
	Unregistered
	// Witness is the current certificate of a witness.
	Witness
	// Member is the current certificate of a host or a user.
	Member
)
