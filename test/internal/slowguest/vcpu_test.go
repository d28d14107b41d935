package slowguest

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestUsageComparesSamplesOfOneThread(t *testing.T) {
	waited, user := usage([]Sample{
		{at(0), "h1", "a", 1, 1}, // before the period
		{at(10), "h1", "a", 100, 100},
		{at(15), "h2", "b", 5000, 5000},
		{at(20), "h1", "a", 110, 101},
		{at(30), "h1", "c", 7000, 7000}, // of another QEMU
		{at(40), "h1", "c", 7020, 7002},
		{at(50), "h1", "c", 9000, 9000}, // after the period
	}, "h1", at(10), at(40))
	if waited != 30 || user != 3 {
		t.Errorf("got a wait of %d ns and %d ns in user mode, want 30 and 3", waited, user)
	}
}

func TestWatchSamplesEmulatedVCPUs(t *testing.T) {
	const stat = "12 (CPU 0/TCG) R 1 2 3 4 5 6 7 8 9 10 42 13 14\n"
	dir := t.TempDir()
	files := map[string]string{}
	for name, thread := range map[string]struct{ comm, schedstat string }{
		"h1/proc/10/task/10": {"qemu-system-x86", "1 1 1\n"},
		"h1/proc/10/task/12": {"CPU 0/TCG", "500 700 3\n"},
		"h1/proc/20/task/21": {"CPU 0/KVM", "1 1 1\n"},
		"h2/proc/10/task/12": {"CPU 0/TCG", ""}, // It exits while it is read.
	} {
		files[name+"/comm"], files[name+"/schedstat"], files[name+"/stat"] = thread.comm+"\n", thread.schedstat, stat
	}
	for name, pid := range map[string]string{"h1/run/libvirt/qemu/g1": "10", "h1/run/libvirt/qemu/g2": "20", "h2/run/libvirt/qemu/g1": "10"} {
		files[name+".pid"] = pid
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	pathOn := func(host, path string) string { return filepath.Join(dir, host, path) }
	samples := Watch(t.Context(), []string{"h1", "h2", "off"}, []string{"g1", "g2"}, pathOn)()
	if len(samples) != 1 || len(samples["g1"]) == 0 {
		t.Fatalf("got %+v, want samples of g1 only", samples)
	}
	for _, got := range samples["g1"] {
		want := Sample{Time: got.Time, Host: "h1", Thread: filepath.Join(dir, "h1/proc/10/task/12"), Waited: 700, User: 420 * time.Millisecond}
		if got != want || got.Time.IsZero() {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
