package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// diagnose explains from the replies of a survey why self has no leader.
func diagnose(self string, managers map[string]string, replies map[string]reply) *apiv1.Stale {
	s := &apiv1.Stale{Managers: slices.Sorted(maps.Keys(managers))}
	var refusing, unwritable []string
	for _, name := range s.Managers {
		switch r, asked := replies[name]; {
		case r.refused:
			refusing = append(refusing, name)
		case !asked || r.err != nil:
			s.Down = append(s.Down, name)
		case r.Unwritable:
			unwritable = append(unwritable, name)
		}
	}

	if len(refusing) > 0 {
		s.Reason = fmt.Sprintf("%s is refused by %s; it may have been removed from the cluster, "+
			"see hamgr node list there", self, strings.Join(refusing, " and "))
		return s
	}

	for _, name := range slices.Sorted(maps.Keys(replies)) {
		if r := replies[name]; r.err == nil && r.Leader != "" && r.Leader != self {
			s.Reason = fmt.Sprintf("%s has no contact with the leader, %s; check the network between them",
				self, r.Leader)
			return s
		}
	}

	majority, list := core.Majority(len(s.Managers)), strings.Join(s.Managers, ", ")
	s.Needed = max(0, majority-(len(s.Managers)-len(s.Down)))
	if s.Needed == 0 && len(s.Managers)-len(s.Down)-len(unwritable) < majority {
		s.Reason = fmt.Sprintf("no leader: %d of the managers (%s) must be able to store the Raft log; "+
			"repair the disk with hamgr's state on %s", majority, list, strings.Join(unwritable, " and "))
		return s
	}

	if s.Needed == 0 {
		s.Reason = fmt.Sprintf("no leader: a majority of the managers (%s) is running but has not elected one yet; "+
			"if this lasts, see journalctl -u hamgr on them", list)
		return s
	}

	s.Reason = fmt.Sprintf("no leader: %d of the managers (%s) must be running and reachable; %s",
		majority, list, s.StartAdvice())
	return s
}
