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
		if code != 0 || strings.Contains(stderr.String(), "reuse a key stream") != want {
			t.Errorf("hamgr %s: got exit code %d and %q, want a warning: %v", line, code, &stderr, want)
		}
	}
	warns("protect web1 --wait=false --unbuffered=bfd", true)
	warns("protect web1 --unbuffered=bfd,vrrp", true)
	file := n.export()
	warns("protect web1 --prefer=h2", false)
	warns("apply -y "+file, false)
	warns("protect web1 --unbuffered=", false)
	warns("apply --dry-run "+file, true)
	n.forget("web1")
	warns("apply --dry-run "+file, true)
}
