package lead

import (
	"testing"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestManagerWithoutItsLogDoesNotLead(t *testing.T) {
	full := []core.PartRecord{{Part: core.Part{Kind: core.StatePart, Health: core.HealthFull}}}
	r := newRig(t)
	r.state.Parts = map[string][]core.PartRecord{"h1": full, "h2": full, "h3": full}
	r.does(0)
	r.expect("all disks are full", r.does(yieldAfter), "")

	delete(r.state.Parts, "h3")
	r.does(0)
	r.expect("one disk works", r.does(yieldAfter), "h3 leads")

	r.Node, r.leader = "h3", "h2"
	r.hears("h2", detector.Silent, 1)
	r.expect("h1 cannot stand first", r.does(0), "stand")
}
