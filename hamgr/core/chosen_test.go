package core

import "testing"

// The chosen host dies before it has started the guest, and the operator boots a stale replica instead.
func TestChoiceEndsWhenTheGuestLeavesTheChosenHost(t *testing.T) {
	c := newTimelineCluster(t, Buffer)
	c.diverge()
	c.do(Command{Kind: CopyChosen, Backup: "h1"}, Command{Kind: ShutDown}, Command{Kind: CopySwitched, Backup: "h1"})
	c.do(Command{Kind: MarkLost}, Command{Kind: SpareFound, Spare: &Spare{Node: "h3"}})
	c.do(Command{Kind: BootSpare, Backup: "h3", LeavesNewer: true}, Command{Kind: Restored})
	if p := c.guest(); p.MustStopOn("h3") {
		t.Errorf("got an order to stop the guest on h3 in favour of %s, want it to keep running", p.Chosen)
	}
}
