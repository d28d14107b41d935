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

// TestChaos proves failover as an operator does, on stock hosts.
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
		t.Fatalf("%s %v", out, err)
	}
	if page, err := os.ReadFile(filepath.Join(b.Out, "guest", "shared", "chaos.html")); err != nil || !strings.Contains(string(page), r.Guests[0].Text) {
		t.Errorf("the page: %.200s %v", page, err)
	}
	protectedAfter(t, b, before.Generation)
	nothingCut(t, b)

	cmd := chaosOn(t, b, "h3", "--only", "management-network-cut")
	awaitCut(t, b)
	onHost(t, b, "h3", "pkill -INT -f '^/opt/hamgr/bin/hamgr chaos'")
	if r, out, err := wait(cmd); err != nil || !r.Interrupted {
		t.Errorf("interrupted: %s %v", out, err)
	}
	nothingCut(t, b)

	cmd = chaosOn(t, b, "h3", "--only", "management-network-cut")
	awaitCut(t, b)
	onHost(t, b, "h3", "pkill -KILL -f '^/opt/hamgr/bin/hamgr chaos'")
	if r, out, err := wait(cmd); err == nil {
		t.Errorf("killed: %+v %s", r, out)
	}
	for _, host := range []string{"h1", "h2"} {
		awaitOn(t, b, host, "! iptables -S | grep -q DROP")
	}
	protectedAfter(t, b, 0)
	nothingCut(t, b)

	// One that was killed has claimed the hosts for some time.
	r, out, err = wait(chaosOn(t, b, "h3", "--for", "1s", "--only", "reboot"))
	for end := time.Now().Add(time.Minute); strings.Contains(out, "another hamgr chaos campaign is running") && time.Now().Before(end); {
		time.Sleep(time.Second)
		r, out, err = wait(chaosOn(t, b, "h3", "--for", "1s", "--only", "reboot"))
	}
	if err != nil || len(r.Failures) != 1 || !r.OK() {
		t.Errorf("reboot: %s %v", out, err)
	}
	go b.switchPower(t)
	if r, out, err := wait(chaosOn(t, b, "h3", "--for", "1s", "--only", "power-cut", "--power=touch "+SharedStorage+"/off-{}")); err != nil || len(r.Failures) != 1 || !r.OK() {
		t.Errorf("power: %s %v", out, err)
	}
	protectedAfter(t, b, 0)
}

// othersAreLeftAlone has a guest on h2 that nobody protects: nothing is done to that host, and to g1 there all the same.
func othersAreLeftAlone(t *testing.T, b *Bed) {
	t.Helper()
	g := image.Guest{Name: "g2", MemoryMiB: 128, MAC: "52:54:00:78:00:02", IP: "10.78.0.203/24"}
	must(t, b.Start(t.Context(), "h2", g))
	var p chaos.Plan
	must(t, b.json(t.Context(), &p, "h3", "chaos", "g1", "--probe", web, "-o", "json"))
	if !slices.ContainsFunc(p.Left, func(s chaos.Skipped) bool {
		return s.Fault == "reboot" && s.Host == "h2" && strings.Contains(s.Why, "g2")
	}) {
		t.Errorf("left out: %+v", p.Left)
	}
	for _, s := range p.Steps {
		if s.Host == "h2" && s.Fault != "qemu-killed" {
			t.Errorf("%v", s)
		}
	}
	onHost(t, b, "h2", "virsh -q destroy g2; virsh -q undefine g2")
}

// switchPower takes the power of a host away when a file says so, and gives it back.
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

// atWork is the command at work.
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

// awaitCut returns when a host is cut off.
func awaitCut(t *testing.T, b *Bed) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); {
		for _, host := range []string{"h1", "h2"} {
			if _, err := b.Run(t.Context(), host, "iptables -S | grep DROP"); err == nil {
				return
			}
		}
	}
	t.Fatal("no host was cut off")
}

// nothingCut checks that all hosts are as they were.
func nothingCut(t *testing.T, b *Bed) {
	t.Helper()
	for _, host := range b.hosts {
		if out, err := b.Run(t.Context(), host, "! iptables -S | grep DROP && ! systemctl is-active hamgr-chaos"); err != nil {
			t.Errorf("left on %s: %s", host, out)
		}
	}
}
