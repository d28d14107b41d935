//go:build soak

package testbed

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/chaos"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

const web = "http://" + guestAddr + ":7080/state"

// TestChaos runs hamgr chaos on stock hosts, as an operator would to verify failover.
func TestChaos(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock}, 3)
	ctx := t.Context()
	must(t, b.StartGuest(ctx, "h1", 128))
	tell(t, b, "h1", "protect", "g1")
	if text, err := b.Hamgr(ctx, "h3", "chaos", "g1", "--yes"); err == nil || !strings.Contains(text, "no service address is known for g1") {
		t.Error(text, err)
	}
	onHost(t, b, "h3", "mkdir -p "+SharedStorage)
	othersAreLeftAlone(t, b)
	before := protectedNow(t, b)

	r, out, err := wait(chaosOn(t, b, "h3", "--for", "60s", "--report", SharedStorage+"/chaos.html", "--only",
		"planned-failover,forced-failover,qemu-killed,hamgr-killed,hamgr-stopped,management-network-cut,second-path-cut,libvirt-restarted"))
	if err != nil || !r.OK() || len(r.Failures) < 3 || slices.ContainsFunc(r.Failures, func(d chaos.Done) bool { return d.Missed != "" }) {
		t.Fatalf("got error %[2]v, want a passed run with at least 3 failures, none of them missed:\n%[1]s", out, err)
	}
	if page, err := os.ReadFile(filepath.Join(b.Out, "guest", "shared", "chaos.html")); err != nil || !strings.Contains(string(page), r.Guests[0].Text) {
		t.Errorf("got the HTML report %.200q and error %v, want %q in it", page, err, r.Guests[0].Text)
	}
	protectedAfter(t, b, before.Generation)
	nothingCut(t, b)

	cmd := chaosOn(t, b, "h3", "--only", "management-network-cut")
	awaitCut(t, b)
	onHost(t, b, "h3", "pkill -INT -f '^/opt/hamgr/bin/hamgr chaos'")
	if r, out, err := wait(cmd); err != nil || !r.Interrupted {
		t.Errorf("got error %v, want a report of an interrupted run:\n%s", err, out)
	}
	nothingCut(t, b)

	cmd = chaosOn(t, b, "h3", "--only", "management-network-cut")
	awaitCut(t, b)
	onHost(t, b, "h3", "pkill -KILL -f '^/opt/hamgr/bin/hamgr chaos'")
	if r, out, err := wait(cmd); err == nil {
		t.Errorf("got the report %+v from a killed command, want an error:\n%s", r, out)
	}
	for _, host := range []string{"h1", "h2"} {
		awaitOn(t, b, host, "! iptables -S | grep -q DROP")
	}
	protectedAfter(t, b, 0)
	nothingCut(t, b)

	// The killed command keeps its claim on the hosts for some time.
	r, out, err = wait(chaosOn(t, b, "h3", "--for", "1s", "--only", "reboot"))
	for end := time.Now().Add(time.Minute); strings.Contains(out, "another hamgr chaos campaign is running") && time.Now().Before(end); {
		time.Sleep(time.Second)
		r, out, err = wait(chaosOn(t, b, "h3", "--for", "1s", "--only", "reboot"))
	}
	if err != nil || len(r.Failures) != 1 || !r.OK() {
		t.Errorf("reboot: got error %v, want a passed run with one failure:\n%s", err, out)
	}
	go b.switchPower(t)
	if r, out, err := wait(chaosOn(t, b, "h3", "--for", "1s", "--only", "power-cut", "--power=touch "+SharedStorage+"/off-{}")); err != nil || len(r.Failures) != 1 || !r.OK() {
		t.Errorf("power cut: got error %v, want a passed run with one failure:\n%s", err, out)
	}
	protectedAfter(t, b, 0)
}

// othersAreLeftAlone starts an unprotected guest on h2. The plan must then spare that host, but may still kill g1's
// QEMU there.
func othersAreLeftAlone(t *testing.T, b *Bed) {
	t.Helper()
	g := image.Guest{Name: "g2", MemoryMiB: 128, MAC: "52:54:00:78:00:02", IP: "10.78.0.203/24"}
	must(t, b.Start(t.Context(), "h2", g))
	var p chaos.Plan
	must(t, b.json(t.Context(), &p, "h3", "chaos", "g1", "--probe", web, "-o", "json"))
	if !slices.ContainsFunc(p.Left, func(s chaos.Skipped) bool {
		return s.Fault == "reboot" && s.Host == "h2" && strings.Contains(s.Why, "g2")
	}) {
		t.Errorf("got the exclusions %+v, want h2 among them", p.Left)
	}
	for _, s := range p.Steps {
		if s.Host == "h2" && s.Fault != "qemu-killed" {
			t.Errorf("got the step %v, want only qemu-killed on h2", s)
		}
	}
	onHost(t, b, "h2", "virsh -q destroy g2; virsh -q undefine g2")
}

// switchPower simulates a power switch. It power-cycles a host when a file requests that.
func (b *Bed) switchPower(t *testing.T) {
	for t.Context().Err() == nil {
		for _, host := range b.hosts {
			if os.Remove(filepath.Join(b.Out, "guest", "shared", "off-"+host)) != nil {
				continue
			}
			if _, err := b.Host(host).PowerOff(); err != nil {
				t.Error(err)
			} else if err := b.Host(host).Start(); err != nil {
				t.Error(err)
			}
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// atWork is a running hamgr chaos command.
type atWork struct {
	*exec.Cmd
	out, said *strings.Builder
}

func chaosOn(t *testing.T, b *Bed, host string, args ...string) atWork {
	t.Helper()
	cmd := atWork{b.Host(host).Command(t.Context(), append([]string{"/opt/hamgr/bin/hamgr", "chaos", "g1", "--yes", "--probe", web, "-o", "json"}, args...)...), &strings.Builder{}, &strings.Builder{}}
	cmd.Stdout, cmd.Stderr = cmd.out, io.MultiWriter(cmd.said, testLog{t})
	must(t, cmd.Start())
	return cmd
}

func wait(cmd atWork) (r chaos.Report, out string, err error) {
	err = cmd.Wait()
	if err == nil {
		err = json.Unmarshal([]byte(cmd.out.String()), &r)
	}
	return r, cmd.said.String() + cmd.out.String(), err
}

// awaitCut waits until a host is cut off from the network.
func awaitCut(t *testing.T, b *Bed) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); {
		for _, host := range []string{"h1", "h2"} {
			if _, err := b.Run(t.Context(), host, "iptables -S | grep DROP"); err == nil {
				return
			}
		}
	}
	t.Fatal("got no DROP rule on any host, want one host to be cut off")
}

// nothingCut checks that no host has a firewall rule or a service of hamgr chaos left.
func nothingCut(t *testing.T, b *Bed) {
	t.Helper()
	for _, host := range b.hosts {
		if out, err := b.Run(t.Context(), host, "! iptables -S | grep DROP && ! systemctl is-active hamgr-chaos"); err != nil {
			t.Errorf("%s: got the leftovers %q, want none", host, out)
		}
	}
}
