//go:build soak

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/router"
	"github.com/hamgr/hamgr/test/station"
)

// script is the hook that both clients run. It records each event, and configures the address.
const script = `#!/bin/sh
address=${new_ip_address:-$ip}
[ -z "$address" ] || ip addr replace "$address/24" dev eth0
echo "${reason:-$1} $address" >>%s
`

// client is one of Debian's DHCP clients, in its own network namespace.
type realClient struct {
	name, notes string
	seen        int // the number of events that were consumed
	process     *exec.Cmd
}

func startClient(t *testing.T, m *router.Machine, name string, command ...string) *realClient {
	t.Helper()
	dir := t.TempDir()
	c := &realClient{name: name, notes: filepath.Join(dir, "notes")}
	must(t, os.WriteFile(filepath.Join(dir, "script"), fmt.Appendf(nil, script, c.notes), 0o700))
	c.process = exec.Command("sh",
		append([]string{"-c", `touch leases && ip addr flush dev eth0 && exec "$@"`, "sh"}, command...)...)
	c.process.Dir, c.process.Stdout, c.process.Stderr = dir, t.Output(), t.Output()
	must(t, m.Do(c.process.Start))
	t.Cleanup(func() {
		_ = c.process.Process.Kill()
		_ = c.process.Wait()
	})
	return c
}

// next returns the next event that starts with one of the words.
func (c *realClient) next(t *testing.T, words ...string) (address string) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		text, _ := os.ReadFile(c.notes)
		notes := strings.Split(strings.TrimSpace(string(text)), "\n")
		for ; c.seen < len(notes); c.seen++ {
			word, address, _ := strings.Cut(notes[c.seen], " ")
			for _, w := range words {
				if strings.EqualFold(word, w) {
					c.seen++
					return address
				}
			}
		}
	}
	t.Fatalf("%s has not come to %q", c.name, words)
	return ""
}

// TestDebiansClients checks that real clients obtain leases, and renew them after a failover.
func TestDebiansClients(t *testing.T) {
	install(t, "dhclient", "isc-dhcp-client")
	install(t, "busybox", "busybox")
	master, backup := twoStations(t)
	clients := map[*realClient]string{
		startClient(t, station.NewMachine(t, 21), "dhclient", "dhclient", "-d", "-sf", "./script", "-lf", "./leases",
			"-pf", "./pid", "eth0"): "",
		startClient(t, station.NewMachine(t, 22), "udhcpc", "busybox", "udhcpc", "-f", "-a", "-i", "eth0",
			"-s", "./script"): "",
	}
	for c := range clients {
		clients[c] = c.next(t, "bound")
		t.Log(c.name, "has", clients[c])
	}
	master.Kill()
	backup.TakeOver(t)
	for c, had := range clients { // half of the one-minute lease has passed by then
		if has := c.next(t, "renew", "rebind"); has != had {
			t.Errorf("%s had %q, and has %q", c.name, had, has)
		}
	}
}

func install(t *testing.T, program, pack string) {
	t.Helper()
	if _, err := exec.LookPath(program); err == nil {
		return
	}
	out, err := exec.CommandContext(t.Context(), "sh",
		"-c", "apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q install -y --no-install-recommends "+pack).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", pack, err, out)
	}
}
