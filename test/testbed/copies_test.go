package testbed

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// The definitions of a host's guests, and which of them libvirt starts at boot, are on its disk. The
// lab's hosts lose theirs: this keeps it, and has libvirt begin as after a boot.
const (
	saveDefinitions = `rm -rf /var/log/lab/qemu && cp -a /etc/libvirt/qemu /var/log/lab/`
	bootWithThem    = `cp -a /var/log/lab/qemu/. /etc/libvirt/qemu/ && rm -f /run/libvirt/qemu/autostarted && p=$(pgrep -x libvirtd) && kill $p &&
for i in $(seq 3000); do kill -0 $p 2>/dev/null || exit 0; sleep 0.01; done; exit 1`
)

// startCopy starts the guest and waits until its network device is down. It says how long that took, in
// milliseconds.
const startCopy = `virsh -q define /opt/hamgr/guest/copy.xml && virsh -q start g1 || exit 1
began=$(date +%s%3N)
for i in $(seq 3000); do
	ip link | grep -B2 "cut off by hamgr" | grep -q "state DOWN" && echo $(($(date +%s%3N) - began)) && exit
	sleep 0.01
done
exit 1`

// TestOneCopy: the guest's user has chosen autostart, its host dies and comes back, and somebody starts
// the guest on a third host, too. One copy is heard, the other is reported, and autostart is afterwards
// as it was.
func TestOneCopy(t *testing.T) {
	b := running(t)
	ctx := t.Context()
	first := b.copies(t)[0]
	onHost(t, b, first, "virsh -q autostart g1")
	xml, err := b.Host(first).Exec(ctx, "virsh", "dumpxml", "--inactive", "g1")
	if err == nil {
		err = os.WriteFile(b.Out+"/guest/copy.xml", []byte(xml), 0o644)
	}
	must(t, err)
	c := protect(t, b)
	before := protectedNow(t, b)
	for _, name := range b.hosts {
		waitAutostart(t, b, name, false)
	}

	onHost(t, b, before.Primary, saveDefinitions)
	powerOff(t, b, before.Primary)
	protectedAfter(t, b, before.Generation)
	old := b.Host(before.Primary)
	must(t, old.Start())
	must(t, old.Ready(ctx))
	onHost(t, b, before.Primary, bootWithThem)
	must(t, old.Ready(ctx))
	if out, err := old.Exec(ctx, "virsh", "-q", "list", "--state-running"); err != nil || out != "" {
		t.Errorf("libvirt has started the guest again on %s: %s %v", before.Primary, out, err)
	}

	now := protectedNow(t, b)
	third := b.hosts[slices.IndexFunc(b.hosts, func(n string) bool { return n != now.Primary && n != now.Backup })]
	took, err := b.Run(ctx, third, startCopy)
	if err != nil {
		t.Fatalf("the copy on %s has its network: %s %v", third, took, err)
	}
	t.Logf("cut off %s ms after it was started", strings.TrimSpace(took))
	s := await(t, b, "the copy is reported", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return len(g.Copies) > 0 })
	if got := s.Protections[0].Copies; !slices.Equal(got, []string{third}) {
		t.Errorf("copies are reported on %v, and %s has one", got, third)
	}
	awaitAlarm(t, b, "hamgr.guest.copy")
	onHost(t, b, third, "virsh -q destroy g1")
	await(t, b, "no copy", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return len(g.Copies) == 0 })

	waitAnswers(t, c, 20)
	owner := protectedNow(t, b).Primary
	tell(t, b, owner, "unprotect", "g1")
	waitAutostart(t, b, owner, true)
	verdict(t, c)
	onHost(t, b, owner, "virsh -q autostart --disable g1")
}

// waitAutostart waits until libvirt says on a host whether it starts the guest with the host. One that
// does not know the guest does not.
func waitAutostart(t *testing.T, b *Bed, host string, want bool) {
	t.Helper()
	until(t, b, func() error {
		out, err := b.Host(host).Exec(t.Context(), "virsh", "-q", "list", "--all", "--autostart", "--name")
		if err == nil && strings.Contains(out, "g1") != want {
			err = fmt.Errorf("autostart on %s is to be %v: %s", host, want, out)
		}
		return err
	})
}
