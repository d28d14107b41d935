//go:build soak

package lab

import "testing"

func TestIsolate(t *testing.T) {
	paths, err := Prepare(t.Context(), t.Output())
	must(t, err)
	l, err := Up(t.Context(), Spec{Root: paths.Root, RunDir: t.TempDir(), Hosts: 1})
	must(t, err)
	t.Cleanup(l.Down)
	ping := func(seconds string, want bool) {
		t.Helper()
		for _, address := range []string{"10.77.0.1", "10.78.0.1"} {
			_, err := l.Host("client").Exec(t.Context(), "ping", "-c1", "-w"+seconds, address)
			if (err == nil) != want {
				t.Errorf("ping %s: got error %v, want a reply: %v", address, err, want)
			}
		}
	}
	ping("30", true)
	reconnect, err := l.Host("h1").Isolate()
	must(t, err)
	ping("1", false)
	must(t, reconnect())
	ping("30", true)
}
