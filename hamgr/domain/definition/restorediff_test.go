package definition

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestRestoreListsDifferences(t *testing.T) {
	b := newRestoreBed(t)
	nic := "<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='%s'/></interface>"
	current := b.xml(b.nvram, fmt.Sprintf(nic, "br0")+"<disk type='file'><source file='/x'/><target dev='vdb'/></disk>")
	current = strings.NewReplacer("old.raw", "moved.raw", ">1024<", ">2048<").Replace(current)
	b.from.XML = b.xml(b.nvram, fmt.Sprintf(nic, "old0"))
	p, err := PreviewRestore(t.Context(), b.host, b.from, current)
	check.Must(t, err)
	want := "disk vdb: attached -> none; interface 52:54:00:00:00:01: bridge br0 -> bridge old0; memory: 2048 KiB -> 1024 KiB"
	if got := strings.Join(p.Differences(), "; "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
