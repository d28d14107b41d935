package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// service is the function's address. A host has it only while it runs the function.
const service = "10.78.0.50"

// TestServerSurvives runs the program in docs/functions/servers.md as that page describes. The program counts its
// client's visits, and must continue with the next number whatever happens to its host.
func TestServerSurvives(t *testing.T) {
	b := use(t)
	b.endGuest(t)
	buildFromPage(t, filepath.Join(b.Out, "bin", "visits"))
	start := func(host string) {
		onHost(t, b, host, "systemd-run -q --unit visits --property Restart=always /opt/hamgr/bin/visits "+service+"/24")
	}
	t.Cleanup(func() {
		for _, name := range b.hosts {
			if b.Host(name).State() == lab.StateOff {
				continue
			}
			if text, err := b.Run(context.WithoutCancel(t.Context()), name, "systemctl -q stop visits; systemctl -q reset-failed visits; true"); err != nil {
				t.Error(text, err)
			}
		}
	})
	for _, name := range b.hosts {
		start(name)
	}
	order(t, b, "h1", "protect", "visits")
	last := 0
	visit := func() {
		t.Helper()
		n := b.visit(t)
		if n <= last {
			t.Fatalf("got visit %d, want a number above %d", n, last)
		}
		last = n
	}
	protected := func(after uint64) apiv1.ProtectionStatus {
		t.Helper()
		var p apiv1.ProtectionStatus
		await(t, b, "visits protected again", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			p, _ = s.Guest("visits")
			return p.Phase == core.Protected && p.Generation > after
		})
		return p
	}
	p := protected(0)
	for range 10 {
		visit()
	}
	if last != 10 {
		t.Errorf("got %d visits, want 10", last)
	}

	off := p.Primary
	powerOff(t, b, off)
	visit()
	p = protected(p.Generation)

	order(t, b, p.Primary, "failover", "visits")
	p = protected(p.Generation)
	visit()

	signal(t, b, p.Primary, "-KILL", "visits 10")
	visit()
	protected(p.Generation)
	if n := len(b.having(t, service)); n != 1 {
		t.Errorf("got %d hosts with the service's address, want 1", n)
	}
	order(t, b, p.Backup, "unprotect", "visits")
	visit()
}

// buildFromPage builds the program that is printed in the manual.
func buildFromPage(t *testing.T, to string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/functions/servers.md")
	must(t, err)
	_, rest, _ := strings.Cut(string(page), "```go\n")
	code, _, found := strings.Cut(rest, "```")
	from := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(from, []byte(code), 0o600); err != nil || !found {
		t.Fatalf("extract the program from the manual: got found=%t and error %v, want a program", found, err)
	}
	cmd := exec.CommandContext(t.Context(), "go", "build", "-o", to, from)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the manual's program: %v: %s", err, text)
	}
}

// visit repeats its request until it receives a response, as UDP clients do.
func (b *Bed) visit(t *testing.T) (n int) {
	t.Helper()
	conn, err := b.dialFromClient(t.Context(), "udp", service+":7000")
	must(t, err)
	defer conn.Close()
	answer := make([]byte, 100)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if _, err := conn.Write([]byte("hello")); err != nil { // An earlier request has caused an ICMP error.
			continue
		}
		_ = conn.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		size, err := conn.Read(answer)
		if err == nil {
			if _, err := fmt.Sscanf(string(answer[:size]), "visit %d", &n); err != nil {
				t.Fatalf("got the response %q, want \"visit N\": %v", answer[:size], err)
			}
			return n
		}
	}
	t.Fatal("got no response from the service, want one")
	return 0
}

// having returns the hosts that have an address.
func (b *Bed) having(t *testing.T, address string) (list []string) {
	t.Helper()
	for _, name := range b.hosts {
		if text, err := b.Host(name).Exec(t.Context(), "ip", "-o", "address", "show", "to", address); err == nil && text != "" {
			list = append(list, name)
		}
	}
	return list
}
