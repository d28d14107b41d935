package apiv1

import (
	"strings"
	"testing"
)

func TestCheckOfASnapshotChange(t *testing.T) {
	named := func(name string) SnapshotChangeRequest {
		return SnapshotChangeRequest{Action: SnapshotCreate, Name: name}
	}
	described := func(text string) SnapshotChangeRequest {
		return SnapshotChangeRequest{Action: SnapshotCreate, Name: "s1", Description: text}
	}
	frozen := func(mode string, seconds int) SnapshotChangeRequest {
		return SnapshotChangeRequest{Action: SnapshotCreate, Name: "s1", Freeze: mode, FreezeTimeoutS: seconds}
	}
	for want, requests := range map[string][]SnapshotChangeRequest{
		"": {
			named("a"), named("13.2"), named("Before_update-1"), named(strings.Repeat("a", 64)),
			{Action: SnapshotRevert, Name: "1767225600"}, {Action: SnapshotDelete, Name: "made by virt-manager"},
			described("two\n\tlines, für 数据库"), described(strings.Repeat("a", maxDescription)),
			frozen(FreezeAuto, 1), frozen(FreezeOn, 3600), frozen(FreezeOff, 0),
		},
		"invalid action": {{Name: "s1"}, {Action: "list", Name: "s1"}},
		"invalid name": {
			named(""), named("-s"), named(".."), named("a/b"), named("a b"), named("a\n"), named("ä"), named(strings.Repeat("a", 65)),
		},
		"for the number of another snapshot": {named("2")},
		"the description must be text": {
			described(strings.Repeat("a", maxDescription+1)), described("\xff"), described("\x1b[2J"), described("\x00"),
		},
		"invalid freeze mode":        {frozen("yes", 0)},
		"between 1 and 3600 seconds": {frozen("", -1), frozen("", 3601)},
	} {
		for _, q := range requests {
			err := q.Check()
			if (err == nil) != (want == "") || err != nil && (AsError(err).Code != CodeBadRequest || !strings.Contains(err.Error(), want)) {
				t.Errorf("%+.80v: got the error %v, want %q", q, err, want)
			}
		}
	}
}
