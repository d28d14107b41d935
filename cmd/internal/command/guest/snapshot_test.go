package guest

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

var snapshotTime = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)

func TestSnapshotList(t *testing.T) {
	const route = "GET /v1/protections/web1/snapshots"
	n := newNode(t)
	list := apiv1.GuestSnapshots{Domain: "web1", Node: "h1", Snapshots: []apiv1.GuestSnapshot{
		{Name: "s1", Time: snapshotTime, Memory: true, Description: "two\nlines"},
		{Name: "s2", Time: snapshotTime, Parent: "s1", External: true, Memory: true, PartlyDeleted: true},
		{Name: "s3", Time: snapshotTime, Parent: "s2", External: true, Current: true},
	}}
	n.Answers[route] = []any{list}
	want := strings.ReplaceAll(`NAME|TAKEN|HOST|KIND|PARENT|CURRENT|DESCRIPTION
s1|@|h1|internal, with memory|-|-|two lines
s2|@|h1|external, partly deleted|s1|-|-
s3|@|h1|external, disks only|s2|yes|-
`, "@", snapshotTime.Local().Format(command.TimeLayout))
	code, out, errOut := n.Hamgr(t, "snapshot", "list", "web1")
	if got := regexp.MustCompile(`  +`).ReplaceAllString(out+errOut, "|"); code != 0 || got != want {
		t.Errorf("got exit code %d and\n%swant\n%s", code, got, want)
	}
	n.Want(t, 0, `"description": "two\nlines"`, "", "snapshot", "list", "web1", "-o", "json")

	n.Answers[route] = []any{apiv1.GuestSnapshots{Domain: "web1", Node: "h1"}}
	n.Want(t, 0, "web1 has no snapshots on h1\n", "", "snapshot", "list", "web1")
	n.Answers[route] = []any{apiv1.Failure(apiv1.CodeConflict, "", "h1 is silent")}
	n.Want(t, 4, "", "h1 is silent", "snapshot", "list", "web1")
	if n.Count("GET") != len(n.Asked) {
		t.Errorf("got the requests %q, want none that changes anything", n.Asked)
	}
}

// firstSnapshotRequest returns the request with which hamgr snapshot has its arguments checked.
func firstSnapshotRequest(t *testing.T, args string) (q apiv1.SnapshotChangeRequest) {
	t.Helper()
	n := newNode(t)
	n.Answers[snapshotChange] = []any{apiv1.Failure(apiv1.CodeRefused, "", "use hamgr backup")}
	n.Want(t, 1, "", "use hamgr backup", strings.Fields("snapshot "+args)...)
	if len(n.Asked) != 1 {
		t.Fatalf("%s: got the requests %q, want only the check", args, n.Asked)
	}
	check.Must(t, json.Unmarshal([]byte(strings.TrimPrefix(n.Asked[0], snapshotChange)), &q))
	return q
}

func TestSnapshotArguments(t *testing.T) {
	for args, want := range map[string]apiv1.SnapshotChangeRequest{
		"create web1 s1": {Action: "create", Name: "s1", Freeze: "auto", FreezeTimeoutS: 60},
		"create web1 s1 --description old --freeze on --freeze-timeout 2m": {
			Action: "create", Name: "s1", Description: "old", Freeze: "on", FreezeTimeoutS: 120,
		},
		"revert web1 s1": {Action: "revert", Name: "s1"},
		"delete web1 s1": {Action: "delete", Name: "s1"},
	} {
		want.DryRun = true
		if got := firstSnapshotRequest(t, args); got != want {
			t.Errorf("%s: got %+v, want %+v", args, got, want)
		}
	}
}

func TestSnapshotIsNamedAfterItsTime(t *testing.T) {
	began := time.Now().Truncate(time.Second)
	q := firstSnapshotRequest(t, "create web1")
	check.Must(t, q.Check())
	if named, err := time.Parse("20060102T150405Z", q.Name); err != nil || named.Before(began) || named.After(time.Now()) {
		t.Errorf("got the name %q, want the present time in UTC", q.Name)
	}
}

// A script must not mistake a wrong command line for a snapshot that was taken.
func TestSnapshotUsageErrors(t *testing.T) {
	n := newNode(t)
	for args, want := range map[string]string{
		"web1":                                "unknown command",
		"create":                              "missing argument",
		"revert web1":                         "missing argument",
		"delete web1":                         "missing argument",
		"delete web1 s1 s2":                   "too many arguments",
		"create web1 --freeze-timeout 500ms":  "--freeze-timeout",
		"create web1 --freeze-timeout -500ms": "--freeze-timeout",
	} {
		n.Want(t, 2, "", want, strings.Fields("snapshot "+args)...)
	}
	if len(n.Asked) > 0 {
		t.Errorf("got the requests %q, want none", n.Asked)
	}
}

func TestSnapshotCompletesTheFreezeModes(t *testing.T) {
	var out strings.Builder
	run(t.Context(), []string{"__complete", "snapshot", "create", "web1", "--freeze", ""}, &out, &out)
	if !strings.HasPrefix(out.String(), "auto\non\noff\n:") {
		t.Errorf("got %q, want auto, on and off", &out)
	}
}
