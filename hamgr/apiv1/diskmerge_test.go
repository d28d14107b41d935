package apiv1

import "testing"

func TestMergeIsDescribedWithoutADirectory(t *testing.T) {
	for q, want := range map[DiskMoveRequest][2]string{
		{Merge: true}:  {"its own images", "--merge"},
		{Dir: "/pool"}: {"/pool", "--move /pool"},
	} {
		if got := [2]string{q.Destination(), q.Flags()}; got != want {
			t.Errorf("%+v: got %q, want %q", q, got, want)
		}
	}
}
