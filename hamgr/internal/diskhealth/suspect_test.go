package diskhealth

import "testing"

func FuzzSuspectIn(f *testing.F) {
	f.Add(`/srv/a "b": c.raw`, "input/output error")
	f.Add("/\xff\n", `I/O error on "`)
	f.Fuzz(func(t *testing.T, path, cause string) {
		if got, ok := suspectIn(suspectCause(path, cause)); !ok || got != path {
			t.Errorf("got %q and %t, want %q", got, ok, path)
		}
		if got, ok := suspectIn("another cause" + cause); ok {
			t.Errorf("got %q from another cause, want nothing", got)
		}
	})
}
