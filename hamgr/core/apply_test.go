package core

import (
	"fmt"
	"testing"
)

func TestRemovingAKeyLeavesEarlierSnapshotsAlone(t *testing.T) {
	both := map[string]int{"a": 1, "b": 2}
	one := withoutKey(both, "a")
	wantEqual(t, "the result", fmt.Sprint(one), "map[b:2]")
	wantEqual(t, "the argument", fmt.Sprint(both), "map[a:1 b:2]")
	if got := withoutKey(one, "b"); got != nil {
		t.Errorf("got %#v without the last key, want nil", got)
	}
}
