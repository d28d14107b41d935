package testbed

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// TestMistakeInSettings restarts hamgr with a misspelled setting, and with an address that the host does not have. The
// daemon continues with its previous settings, and all hosts report the mistake.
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
	write(good) // hamgr keeps a copy of the last settings that worked.
	awaitOn(t, b, "h3", "test -s "+DataDir+"/settings.yaml")
	write(good + "\nsync_mib_per_sec: 80")
	says("do you mean sync_mib_per_s?")
	if text, err := b.Hamgr(t.Context(), "h1", "status", "--check"); err == nil || !strings.Contains(text, "sync_mib_per_s") {
		t.Errorf("got %q and error %v, want a failed check that names sync_mib_per_s", text, err)
	}
	write(good + "\ntrace: /no/such/directory/file")
	says("/no/such/directory")
}
