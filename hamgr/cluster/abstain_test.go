package cluster

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestSuspendedNodeAbstains(t *testing.T) {
	p := &peers{log: &watchedLog{}}
	p.log.setSuspension(unix.EIO)
	snapshot, response := strings.NewReader("state"), make(chan raft.RPCResponse, 1)

	if got := p.abstain(raft.RPC{Reader: snapshot, RespChan: response}); !got || snapshot.Len() > 0 {
		t.Fatalf("got abstained=%v and %d unread bytes, want true and 0", got, snapshot.Len())
	}
	wantError(t, "the response", check.Receive(t, response, "the response").Error, unix.EIO)
	wantError(t, "a candidacy", p.RequestPreVote("h2", "", nil, nil), unix.EIO)
	wantError(t, "a heartbeat", p.AppendEntries("h2", "", nil, nil), unix.EIO)
}

func TestOutageNamesTheDisk(t *testing.T) {
	managers := map[string]string{"h1": "a", "h2": "b", "h3": "c"}
	unwritable := reply{LogStatus: apiv1.LogStatus{Unwritable: true}}
	for want, replies := range map[string]map[string]reply{
		"repair the disk with hamgr's state on h1": {"h1": unwritable, "h2": {}},
		"has not elected one yet":                  {"h1": unwritable, "h2": {}, "h3": {}},
		"must be running and reachable":            {"h1": unwritable},
	} {
		if got := diagnose("h1", managers, replies).Reason; !strings.Contains(got, want) {
			t.Errorf("got the reason %q, want %q", got, want)
		}
	}
}
