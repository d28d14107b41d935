package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/testbed"
)

// byHand does what README.md says on three empty hosts, with the commands that are there, until a guest is protected. It returns
// how long that has taken.
func byHand(ctx context.Context, out, pack string) (seconds float64, err error) {
	say("three stock hosts without hamgr, and README.md")
	o, err := startHosts(ctx, testbed.Options{Hosts: 3, Empty: true, Out: out})
	if err != nil {
		return 0, err
	}
	defer o.close()
	if text, err := exec.CommandContext(ctx, "cp", pack, filepath.Join(out, "bin", "hamgr_VERSION_amd64.deb")).CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%w: %s", err, text)
	}
	readme, err := os.ReadFile("README.md")
	if err != nil {
		return 0, err
	}
	_, text, _ := strings.Cut(string(readme), "### Install manually")
	first, own, rest, err := commands(text)
	if err != nil {
		return 0, err
	}
	begin := time.Now()
	// These hosts reach no package server, and the kernel of this machine may have no ESP. The guest has no agent.
	if err := o.runOnEach(ctx, "cd /opt/hamgr/bin && apt-get install -qy --no-install-recommends ./hamgr_VERSION_amd64.deb && printf 'encrypt_input: false\\naccept: [clock]\\n' >>/etc/hamgr/hamgr.yaml"); err != nil {
		return 0, err
	}
	if says, _ := o.Host("h1").Exec(ctx, "hamgr", "check"); !strings.Contains(says, "hamgr cluster init") {
		return 0, fmt.Errorf("hamgr check does not name the first step: %s", says)
	}
	// Most real hosts have a default route, but the lab's hosts do not.
	says, err := o.run(ctx, "h1", "ip route add default dev $(ip -o addr show to "+o.Host("h1").IP+" | cut -d' ' -f2) && "+first[0])
	if err != nil {
		return 0, err
	}
	_, token, _ := strings.Cut(says, "hamgr join ")
	for _, h := range []string{"h2", "h3"} {
		if says, err = o.run(ctx, h, "hamgr join "+token); err != nil {
			return 0, err
		}
	}
	if !strings.Contains(says, "Next: hamgr protect") {
		return 0, fmt.Errorf("hamgr join does not name the next step: %s", says)
	}
	g := testbed.G1(128)
	g.Disks = []image.Disk{{}} // for the README's backup
	if err := o.Start(ctx, "h1", g); err != nil {
		return 0, err
	}
	for _, line := range own {
		if strings.HasPrefix(line, "virsh shutdown") { // The guest ignores this until it has booted.
			line = fmt.Sprintf("%s && while %[1]s >/dev/null 2>&1; do sleep 1; done", line)
		}
		if _, err := o.run(ctx, "h1", "timeout 600 sh -c '"+strings.ReplaceAll(line, "web1", "g1")+"'"); err != nil {
			return 0, err
		}
	}
	for _, line := range rest {
		if line == "hamgr dashboard" { // It runs until Ctrl-C.
			line = "timeout -s INT 3 " + line + "; test $? = 124"
		}
		if _, err := o.run(ctx, "h3", strings.ReplaceAll(line, "web1", "g1")); err != nil {
			return 0, err
		}
	}
	seconds = time.Since(begin).Seconds()
	if err := o.seeFailover(ctx); err != nil {
		return 0, err
	}
	return seconds, o.remove(ctx)
}

// seeFailover follows the README's paragraph about testing a failover.
func (o *operator) seeFailover(ctx context.Context) error {
	if _, err := o.Host("h1").PowerOff(); err != nil {
		return err
	}
	_, err := o.AwaitProtected(ctx, "h3", protectLimit, driver.NotOn("h1"))
	if err == nil {
		err = o.Host("h1").Start()
	}
	if err == nil {
		_, err = o.run(ctx, "h3", "hamgr events g1 && hamgr trace g1 && hamgr status --wait --timeout 3m && hamgr balance | grep 'g1 runs on h1'")
	}
	return err
}

// protectStopped protects a guest that never runs.
const protectStopped = `truncate -s 1M /var/lib/libvirt/images/stopped.raw && cat >/tmp/stopped.xml <<EOF &&
<domain type="qemu"><name>stopped</name><memory unit="MiB">32</memory><os><type>hvm</type></os><devices>
<disk type="file"><source file="/var/lib/libvirt/images/stopped.raw"/><target dev="vda" bus="virtio"/></disk>
</devices></domain>
EOF
virsh -q define /tmp/stopped.xml && hamgr protect stopped --mode restart`

// alarming matches the lines that the removal of the package must not print. dpkg's own warnings do not count.
var alarming = regexp.MustCompile(`(?im)^(hamgr|error|warning):.*|.*(quorum|no leader|may be running|no guest was released).*`)

// remove removes the packages one host at a time, while the guest is protected. The guest must keep running as it did
// before hamgr: clients reach it, and it starts with its host. Another protected guest is off, on the last host.
func (o *operator) remove(ctx context.Context) error {
	s, err := o.Status(ctx, "h3")
	if err != nil {
		return err
	}
	at := s.Protections[0].Primary
	if _, err := o.run(ctx, at, "virsh -q autostart g1"); err != nil {
		return err
	}
	if _, err := o.WaitStatus(ctx, at, time.Minute, "its autostart is known", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Autostart }); err != nil {
		return err
	}
	if _, err := o.run(ctx, "h3", protectStopped); err != nil {
		return err
	}
	for _, h := range o.Nodes() {
		text, err := o.run(ctx, h, "apt-get purge -qy hamgr 2>&1")
		if err != nil {
			return err
		}
		if line := alarming.FindString(text); line != "" {
			return fmt.Errorf("the removal on %s printed %q: %s", h, line, text)
		}
		if h == "h3" && strings.Count(text, "stopped no longer needs hamgr") != 1 {
			return fmt.Errorf("the removal on h3 did not release the stopped guest exactly once: %s", text)
		}
	}
	if _, err := o.run(ctx, at, "virsh dominfo g1 | grep 'Autostart.*enable'"); err != nil {
		return err
	}
	_, err = o.run(ctx, "client", "ping -c1 -W5 10.78.0.201")
	return err
}

// commands returns the commands of the next four blocks in a text: for the first host, for the guest's host, and for any
// host. The second block, which it omits, is for the hosts that join.
func commands(text string) (first, own, rest []string, err error) {
	var blocks [][]string
	inside := false
	for line := range strings.Lines(text) {
		switch {
		case strings.HasPrefix(line, "```"):
			if inside = !inside; inside {
				blocks = append(blocks, nil)
			}
		case inside:
			command, _, _ := strings.Cut(line, "#")
			blocks[len(blocks)-1] = append(blocks[len(blocks)-1], strings.TrimSpace(command))
		}
	}
	if len(blocks) < 4 || len(blocks[0])+len(blocks[1]) != 2 || !strings.HasPrefix(blocks[1][0], "hamgr join") {
		return nil, nil, nil, fmt.Errorf("README.md has other commands than this test expects: %q", blocks)
	}
	return blocks[0], blocks[2], blocks[3], nil
}
