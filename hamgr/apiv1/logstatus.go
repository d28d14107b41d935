package apiv1

// LogStatus describes a node's copy of the Raft log.
type LogStatus struct {
	Last     uint64            `json:"last"`     // the last index; 0 without a log, 1 right after bootstrap
	Applied  uint64            `json:"applied"`  // the last index that it has applied
	Managers map[string]string `json:"managers"` // the managers in its configuration file

	LastTerm uint64            `json:"last_term,omitempty"` // of the last log entry
	Voters   map[string]string `json:"voters,omitempty"`    // the managers at the end of its log, with their addresses
	Leader   string            `json:"leader,omitempty"`    // the leader that it follows

	Unwritable bool `json:"unwritable,omitempty"` // it cannot store its log
}
