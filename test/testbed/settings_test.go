package testbed

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestMistakeInSettings: hamgr is restarted on a host whose settings have a typing error, or an address that the host does not have. It goes on
// with the settings from before, and people are told on all hosts what is wrong.
func TestMistakeInSettings(t *testing.T) {
	b := use(t)
	const file = "/etc/hamgr/hamgr.yaml"
	good := saidOn(t, b, "h3", "cat "+file)
	write := func(text string) {
		t.Helper()
		onHost(t, b, "h3", "cat > "+file+" <<'END'\n"+strings.TrimSpace(text)+"\nEND\nsystemctl restart hamgr")
	}
	says := func(problem string) {
		t.Helper()
		await(t, b, "what is wrong: "+problem, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			return slices.ContainsFunc(s.Nodes, func(n apiv1.NodeStatus) bool {
				return n.Name == "h3" && n.State == "alive" && (n.Problem == "") == (problem == "") && strings.Contains(n.Problem, problem)
			})
		})
	}
	defer func() { write(good); says("") }()
	write(good) // it is kept once hamgr has worked with it
	awaitOn(t, b, "h3", "test -s "+DataDir+"/settings.yaml")
	write(good + "\nsync_mib_per_sec: 80")
	says("do you mean sync_mib_per_s?")
	if text, err := b.Hamgr(t.Context(), "h1", "status", "--check"); err == nil || !strings.Contains(text, "sync_mib_per_s") {
		t.Errorf("all is well, says h1: %s", text)
	}
	write(good + "\ntrace: /no/such/directory/file")
	says("/no/such/directory")
}
