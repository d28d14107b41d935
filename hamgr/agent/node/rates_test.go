package node

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/syncbudget"
)

func TestSetRatesReachesRunningSyncs(t *testing.T) {
	n := &Node{Config: Config{SyncBandwidth: 400 << 20, VerifyRate: 50 << 20}, SyncBudget: syncbudget.New(400 << 20)}
	if got := n.Rates(); got != (Rates{SyncBandwidth: 400 << 20, VerifyRate: 50 << 20}) {
		t.Errorf("the initial rates are %+v", got)
	}
	for _, bandwidth := range []uint64{80 << 20, 800 << 20} {
		want := Rates{SyncBandwidth: bandwidth, VerifyInterval: time.Hour, VerifyRate: 1 << 20}
		n.SetRates(want)
		n.SyncBudget.Reserve(1) // The first use of a budget resets it to its configured limit.
		if n.Rates() != want || n.SyncBudget.Rate() != bandwidth {
			t.Errorf("got %+v and a budget of %d, want %+v", n.Rates(), n.SyncBudget.Rate(), want)
		}
	}
}
