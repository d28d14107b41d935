//go:build soak

package testbed

import (
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestGuestShutsDown makes QEMU exit as it does after a shutdown, because the guest has no ACPI daemon.
func TestGuestShutsDown(t *testing.T) {
	ended(t, func(b *Bed, host string) {
		onHost(t, b, host, `virsh -q shutdown g1; virsh -q qemu-monitor-command g1 '{"execute":"quit"}'; true`)
	})
}

// TestGuestIsSaved saves a guest that has no replica. The guest is then off, and its status explains why.
func TestGuestIsSaved(t *testing.T) {
	b, at, _ := withoutReplica(t)
	onHost(t, b, at, "virsh -q managedsave g1")
	if p := await(t, b, "g1 is off", isOff).Protections[0]; !strings.Contains(p.Reason, "saved") {
		t.Errorf("got the reason %q, want it to mention the save", p.Reason)
	}
	onHost(t, b, at, "virsh -q managedsave-remove g1")
}

// relayLibvirt exposes a host's libvirt through a socket in a shared directory, because the lab's hosts cannot log in
// to each other.
const relayLibvirt = `cat >/tmp/relay.pl <<'END'
use IO::Socket::UNIX; use IO::Select;
my $path = "/opt/hamgr/guest/libvirt.sock"; unlink $path;
my $all = IO::Socket::UNIX->new(Type => SOCK_STREAM, Local => $path, Listen => 9) or die $!;
$SIG{CHLD} = 'IGNORE';
while (my $client = $all->accept) {
	next if fork;
	my $server = IO::Socket::UNIX->new(Type => SOCK_STREAM, Peer => "/run/libvirt/libvirt-sock") or die $!;
	my $both = IO::Select->new($client, $server);
	while (1) {
		for my $from ($both->can_read) {
			sysread($from, my $data, 65536) or exit;
			my $to = $from == $client ? $server : $client;
			while (length $data) { substr($data, 0, syswrite($to, $data) || exit) = "" }
		}
	}
}
END
setsid perl /tmp/relay.pl </dev/null >/dev/null 2>&1 &
while ! test -S /opt/hamgr/guest/libvirt.sock; do sleep 0.1; done`

// TestGuestIsMigrated has libvirt migrate a guest that has no replica. Its protection ends with a reason, and hamgr
// does not mistake the guest on its new host for a second copy.
func TestGuestIsMigrated(t *testing.T) {
	b, at, to := withoutReplica(t)
	onHost(t, b, to, relayLibvirt)
	defer onHost(t, b, to, "pkill -x perl; rm /opt/hamgr/guest/libvirt.sock")
	onHost(t, b, at, "virsh -q migrate --live --persistent g1 'qemu+unix:///system?socket=/opt/hamgr/guest/libvirt.sock' tcp://10.77.0."+to[1:])
	endedWith(t, b, "migrated")
	if err := b.WaitPing(t.Context(), guestAddr); err != nil {
		t.Error(err)
	}
	for _, e := range b.since(t) {
		if e.Kind == core.CopyFound {
			t.Errorf("got the event %+v, want no report of a second copy", e)
		}
	}
}

// withoutReplica protects g1 and powers its backup host off. The guest runs on one host, and another host is free.
func withoutReplica(t *testing.T) (b *Bed, at, free string) {
	t.Helper()
	b = running(t)
	at = b.copies(t)[0]
	others := slices.DeleteFunc(slices.Clone(b.hosts), func(n string) bool { return n == at })
	tell(t, b, at, "protect", "g1", "--backup", others[0])
	powerOff(t, b, others[0])
	s := await(t, b, "g1 has no replica", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool { return g != nil && g.Phase == core.Solo })
	if now := s.Protections[0].Primary; now != at {
		t.Fatalf("got g1 on %[2]s, want it on %[1]s; the machine is probably too busy", at, now)
	}
	return b, at, others[1]
}

// endedWith waits until g1 is unprotected, and checks the reason.
func endedWith(t *testing.T, b *Bed, reason string) {
	t.Helper()
	await(t, b, "no protection", func(s apiv1.Status, g *apiv1.ProtectionStatus) bool { return g == nil && s.Leader != "" })
	events := b.since(t)
	if last := events[len(events)-1]; last.Kind != core.Unprotect || !strings.Contains(last.Cause, reason) {
		t.Errorf("got the last event %+v, want %s because of %q", last, core.Unprotect, reason)
	}
}
