package apiv1

// ChaosOrder makes a host inject a fault from hamgr's catalogue, and revert it afterwards.
type ChaosOrder struct {
	Fault   string   `json:"fault"`
	Guest   string   `json:"guest,omitempty"`    // the target, unless the fault affects the whole host
	LastsMS int64    `json:"lasts_ms,omitempty"` // the time until the fault is reverted, if it can be
	Named   []string `json:"named"`              // the guests that the fault is allowed to affect

	Campaign string `json:"campaign"` // the campaign that has claimed the host
}

// ChaosClaim reserves a host for one chaos campaign, so that two campaigns cannot combine their faults. A campaign
// renews its claim for as long as it runs.
type ChaosClaim struct {
	Campaign string `json:"campaign"`       // any unique name
	Over     bool   `json:"over,omitempty"` // release the claim
}

// Chaos reports the injected fault on a host, and the guests that a fault would affect.
type Chaos struct {
	Node   string            `json:"node"`
	Guests []string          `json:"guests"`           // all guests that run on the host, or have a copy on it
	Fault  string            `json:"fault,omitempty"`  // the active fault
	Failed string            `json:"failed,omitempty"` // why the last fault could not be injected
	Stuck  string            `json:"stuck,omitempty"`  // why the last fault could not be reverted
	Lacks  map[string]string `json:"lacks,omitempty"`  // the faults that this host cannot inject, with the reasons
}
