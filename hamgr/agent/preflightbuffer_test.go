package agent

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/bufferqdisc/plug"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/test/check"
)

func TestCheckNamesTheOutputBuffer(t *testing.T) {
	check.NeedRoot(t)
	defer func(was func() error) { plug.Probe = was }(plug.Probe)
	for answer, want := range map[error]string{nil: "plug: ", plug.ErrUnsupported: "relay: "} {
		plug.Probe = func() error { return answer }
		if got := (&Agent{node: &node.Node{}}).checkNetwork(t.Context())[0]; !strings.HasPrefix(got.Detail, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
