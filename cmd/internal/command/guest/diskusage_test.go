package guest

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// compactLines joins the lines of a text with bars, and removes their alignment.
func compactLines(text string) (compact string) {
	for line := range strings.Lines(text) {
		compact += strings.Join(strings.Fields(line), " ") + "|"
	}
	return compact
}

func TestDisksShowsWhatUsesEachHost(t *testing.T) {
	list := []apiv1.DiskUsage{
		{Host: "h0", Problem: "it is down"},
		{Host: "h1", Domain: "web1", Kind: "image", Paths: []string{"/a", "/b"}, Bytes: 3 << 20},
		{Host: "h1", Domain: "db1", Kind: "replica", Paths: []string{"/c"}, Bytes: 2 << 20},
		{Host: "h2", Domain: "db1", Kind: "image", Paths: []string{"/dev/vg/d"}},
	}
	const down = "The disks on h0 are not listed: it is down|"
	for want, answer := range map[string][]apiv1.DiskUsage{
		"No host has disks of guests.|": {}, down: list[:1],
		"HOST GUEST KIND SIZE LOCATION|h1 web1 image 3 MiB /a|- - - - /b|h1 db1 replica 2 MiB /c|h2 db1 image - /dev/vg/d||" +
			down + "Guests use 5 MiB on h1.|Guests use at least 0 MiB on h2.|": list,
		"HOST GUEST KIND SIZE LOCATION|h1 web1 image 1 MiB /a|h1 db1 replica 2 MiB /c||" +
			"Guests use at least 3 MiB on h1. Some sizes are unknown: it stalls|": {
			{Host: "h1", Domain: "web1", Kind: "image", Paths: []string{"/a"}, Bytes: 1 << 20, Problem: "it stalls"}, list[2],
		},
		"HOST GUEST KIND SIZE LOCATION|h1 - orphan 1 MiB /a||Guests use 1 MiB on h1.|": {
			{Host: "h1", Kind: "orphan", Paths: []string{"/a"}, Bytes: 1 << 20},
		},
	} {
		n := newNode(t)
		n.Answers["GET /v1/disk-usage"] = []any{answer}
		if code, out, _ := n.Hamgr(t, "disks", "--usage"); code != 0 || compactLines(out) != want {
			t.Errorf("got exit code %d and %q, want %q", code, compactLines(out), want)
		}
	}

	n := newNode(t)
	n.Answers["GET /v1/disk-usage"] = []any{list, apiv1.Failure(apiv1.CodeFailed, "", "it is broken")}
	n.Want(t, 0, `"bytes": 3145728`, "", "disks", "--usage", "-o", "json")
	n.Want(t, 1, "", "it is broken", "disks", "--usage")
	n.Want(t, 2, "", "takes no guest", "disks", "--usage", "web1")
	n.Want(t, 1, "", "cannot be used together", "disks", "--usage", "--merge")
}

func TestChangesOfDisksNeedAGuest(t *testing.T) {
	for _, flag := range []string{"--keep=h1", "--use-newest", "--keep-older", "--merge", "--move=ssd"} {
		newNode(t).Want(t, 2, "", "", "disks", flag)
	}
}

func TestCopiesAreShownWithTheirSizes(t *testing.T) {
	var out strings.Builder
	showCopies(&out, []apiv1.DiskCopy{
		{DiskCopy: core.DiskCopy{Host: "h1"}, Dir: "/1", InPools: []string{"/pool/a"}, Bytes: 3 << 20},
		{DiskCopy: core.DiskCopy{Host: "h2"}},
	})
	const want = "HOST ROLE STATE POSITION LAST WRITE SIZE LOCATION|h1 - - - - 3 MiB /1|- - - - - - /pool/a|h2 - - - - - -|"
	if got := compactLines(out.String()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
