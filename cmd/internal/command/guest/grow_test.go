package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commandtest"
)

func FuzzParseGrowth(f *testing.F) {
	for text, want := range map[string]apiv1.GrowRequest{
		"40G": {Bytes: 40 << 30}, "+512m": {Bytes: 512 << 20, Relative: true}, "1.5 TiB": {Bytes: 3 << 39},
		"0.001GB": {Bytes: 2 << 20}, "40": {}, "-1G": {}, "1e3G": {}, "99999999999T": {}, "": {},
	} {
		if got, err := parseGrowth(text); got != want || (err != nil) != (want.Bytes == 0) {
			f.Errorf("%q: got %+v and %v, want %+v", text, got, err, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		q, err := parseGrowth(text)
		if err == nil && (q.Bytes%(1<<20) != 0 || q.Relative != strings.HasPrefix(text, "+")) {
			t.Errorf("%q: got %+v, want whole MiB, relative only with a plus sign", text, q)
		}
	})
}

func TestWorkOnDisksKeepsAnIrreplaceableReplica(t *testing.T) {
	for _, line := range []string{"grow web1 vda +1G", "disks web1 --merge", "grow web1 vda +1G --yes", "disks web1 --merge --yes"} {
		n := newNode(t)
		n.Answers["GET /v1/status"] = []any{commandtest.ThreeHosts(core.Protected, "h1", "h2")}
		n.Answers["POST /v1/protections/web1/grow"] = []any{apiv1.Growth{OldBytes: 1 << 30, NewBytes: 2 << 30}}
		n.Answers["POST /v1/guests/web1/disk-move"] = []any{apiv1.DiskMove{}}
		n.Answers["PATCH /v1/protections/web1"] = []any{apiv1.Failure(apiv1.CodeRefused, "pass --force", "web1 keeps its replica")}
		_, _, errOut := n.Hamgr(t, strings.Fields(line)...)
		want := !strings.HasSuffix(line, "--yes")
		if !strings.Contains(errOut, "keeps its replica") || strings.Contains(errOut, "or pass --yes") != want {
			t.Errorf("%s: got %q after %q, want a check: %t", line, errOut, n.Asked, want)
		}
	}
}
