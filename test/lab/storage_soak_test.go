//go:build soak

package lab

import (
	"strings"
	"testing"
)

// TestVolumes checks that a stock host's volume keeps only synced data across a power cut, that its device can fail,
// and that the host gets a new boot ID.
func TestVolumes(t *testing.T) {
	const dir = "/srv/volume"
	paths, err := Prepare(t.Context(), t.Output())
	must(t, err)
	l, err := Up(t.Context(), Spec{
		Root: paths.Root, RunDir: t.TempDir(), Hosts: 1, Kind: Stock, Volumes: []Volume{{Dir: dir, Size: 64 << 20}},
	})
	must(t, err)
	t.Cleanup(l.Down)
	h := l.Host("h1")
	sh := func(script string) string {
		t.Helper()
		out, err := h.Exec(t.Context(), "sh", "-ec", "cd "+dir+"; "+script)
		must(t, err)
		return strings.TrimSpace(out)
	}

	// Services with a mount namespace of their own must see the same boot ID.
	const bootID = "systemd-run -qP -p ProtectKernelTunables=yes -p ProtectProc=invisible " +
		"cat /proc/sys/kernel/random/boot_id"
	before := sh(bootID)
	sh("echo kept > synced; sync synced .; echo lost > unsynced")
	_, err = h.PowerOff()
	must(t, err)
	must(t, h.Start())
	boots(t, h)
	if got := sh("cat *"); got != "kept" {
		t.Errorf("after a power cut: got %q, want only the synced file", got)
	}
	if after := sh(bootID); after == before {
		t.Errorf("got boot ID %s again, want a new one", after)
	}

	v, err := h.Volume(dir)
	must(t, err)
	const write = "echo data > file; sync file 2>/dev/null && echo ok || echo failed"
	must(t, v.FailIO())
	if got := sh(write); got != "failed" {
		t.Errorf("fsync on a failing device: got %s, want failed", got)
	}
	must(t, v.Heal())
	if got := sh("rm file; " + write); got != "ok" {
		t.Errorf("fsync on a healed device: got %s, want ok", got)
	}
}
