//go:build soak

package lab

import (
	"strings"
	"testing"
)

func TestVolumeIsRepairedAndReplaced(t *testing.T) {
	const dir = "/srv/volume"
	paths, err := Prepare(t.Context(), t.Output())
	must(t, err)
	l, err := Up(t.Context(), Spec{Root: paths.Root, RunDir: t.TempDir(), Hosts: 1, Kind: Stock})
	must(t, err)
	t.Cleanup(l.Down)
	h := l.Host("h1")
	expect := func(script, want string) {
		t.Helper()
		out, err := h.Exec(t.Context(), "sh", "-c", "cd "+dir+"; { "+script+"; } 2>/dev/null || echo failed")
		must(t, err)
		if got := strings.TrimSpace(out); got != want {
			t.Fatalf("%s: got %q, want %q", script, got, want)
		}
	}
	die := func() {
		t.Helper()
		v, err := h.Volume(dir)
		must(t, err)
		must(t, v.Die())
		expect("echo lost > other && sync other", "failed")
	}

	must(t, h.AddVolume(Volume{Dir: dir, Size: 64 << 20}))
	expect("echo kept > file && sync file .", "")
	die()
	must(t, h.RepairVolume(dir))
	expect("touch file && cat file", "kept")

	die()
	must(t, h.ReplaceVolume(dir))
	expect("touch new && sync new . && ls", "new")

	_, err = h.PowerOff()
	must(t, err)
	must(t, h.Start())
	boots(t, h)
	expect("ls", "new")

	_, err = h.RemoveVolume(dir)
	must(t, err)
	expect("ls", "")
}
