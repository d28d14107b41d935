package guest

import (
	"io"
	"strings"
	"testing"
)

func TestOwnerIsWarnedOfUnbufferedTraffic(t *testing.T) {
	n := newLeader(t, false)
	warns := func(line string, want bool) {
		t.Helper()
		var stderr strings.Builder
		code := run(t.Context(), append(strings.Fields(line), "--url", n.url), io.Discard, &stderr)
		has := func(text string) bool { return strings.Contains(stderr.String(), text) }
		if code != 0 || has("without waiting for its replica") != want || has("ephemeral ports") != want {
			t.Errorf("hamgr %s: got exit code %d and %q, want a warning: %v", line, code, &stderr, want)
		}
	}
	warns("protect web1 --wait=false --unbuffered=udp:30000-40000", true)
	warns("protect web1 --unbuffered=udp:30000-40000,vrrp", true)
	file := n.export()
	warns("protect web1 --prefer=h2", false)
	warns("apply -y "+file, false)
	warns("protect web1 --unbuffered=", false)
	warns("apply --dry-run "+file, true)
	n.forget("web1")
	warns("apply --dry-run "+file, true)
}
