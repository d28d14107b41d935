package node

import "time"

// Rates are the settings of Config that can change while the node runs.
type Rates struct {
	SyncBandwidth  uint64        // bytes per second, for all initial syncs together
	VerifyInterval time.Duration // between two automatic verifications of a replica; 0 means never
	VerifyRate     uint64        // bytes per second
}

// Rates returns the rates that are in effect. The fields of Config have only their initial values.
func (n *Node) Rates() Rates {
	if r := n.rates.Load(); r != nil {
		return *r
	}
	return Rates{SyncBandwidth: n.SyncBandwidth, VerifyInterval: n.VerifyInterval, VerifyRate: n.VerifyRate}
}

// SetRates changes the rates, also for the syncs and verifications that are running. QEMU keeps the limit with which it
// has started to copy a guest's memory, so a higher bandwidth applies only to the next such copy.
func (n *Node) SetRates(r Rates) {
	n.rates.Store(&r)
	n.SyncBudget.SetLimit(r.SyncBandwidth)
}
