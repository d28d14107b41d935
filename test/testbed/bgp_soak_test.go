//go:build soak

package testbed

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/lab"
)

const (
	neighbourAddr = "10.78.0.100" // the lab's client
	bfdInterval   = 300 * time.Millisecond
)

// TestBGPSurvivesPowerFailure gives BFD enough time for a failover with the timeouts of patientHosts.
func TestBGPSurvivesPowerFailure(t *testing.T) {
	s := startPeering(t, patientHosts, 30, "--unbuffered", "bfd")
	failAppliance(t, s.Bed)
	s.checkUnbroken(t, "the failover")
	s.checkNoticesSilence(t)
}

// TestBGPSurvivesDaemonRestarts has the default timeouts, and allows the guest 0.9 s of silence. It needs an otherwise
// idle machine.
func TestBGPSurvivesDaemonRestarts(t *testing.T) {
	for _, mode := range []string{"buffer", "restart"} {
		t.Run(mode, func(t *testing.T) {
			s := startPeering(t, "", 3, "--mode", mode)
			for _, host := range s.hosts {
				s.restartDaemon(t, host)
			}
			s.checkNoticesSilence(t)
		})
	}
}

// peering is a BGP session with BFD between BIRD in the guest and BIRD on the client.
type peering struct {
	*Bed
	detection time.Duration // the silence after which BFD ends the session
	announced int           // the number of the client's routes so far
}

// startBIRD returns a script that starts a router. It announces the routes in /tmp/routes, and installs those that it
// learns.
func startBIRD(local, neighbour string, multiplier int) string {
	system := map[string]int{guestAddr: 65001, neighbourAddr: 65002}
	return fmt.Sprintf(`touch /tmp/routes
cat > /tmp/bird.conf <<END
log "/tmp/bird.log" all;
debug protocols { states, events };
router id %[1]s;
protocol device {}
protocol kernel { ipv4 { export where source = RTS_BGP; }; }
protocol static {
  ipv4;
  include "/tmp/routes";
}
protocol bfd { interface "*" { interval %[5]d ms; multiplier %[6]d; }; }
protocol bgp {
  local %[1]s as %[2]d;
  neighbor %[3]s as %[4]d;
  bfd;
  connect delay time 1;
  ipv4 { import all; export all; };
}
END
bird -c /tmp/bird.conf -s /tmp/bird.ctl`,
		local, system[local], neighbour, system[neighbour], bfdInterval.Milliseconds(), multiplier)
}

// startPeering protects the guest with the flags, and then establishes the session.
func startPeering(t *testing.T, config string, multiplier int, flags ...string) *peering {
	t.Helper()
	runnotes.Addf("load: a BGP session with BFD at %d times %v", multiplier, bfdInterval)
	b := startAppliance(t, config, startBIRD(guestAddr, neighbourAddr, multiplier))
	tell(t, b, "h1", append([]string{"protect", "g1"}, flags...)...)
	onHost(t, b, "client", startBIRD(neighbourAddr, guestAddr, multiplier))
	awaitOn(t, b, "client", "birdc -s /tmp/bird.ctl show bfd sessions | grep -qw Up")
	s := &peering{Bed: b, detection: time.Duration(multiplier) * bfdInterval}
	s.checkUnbroken(t, "the start")
	return s
}

// checkUnbroken checks that the first session is still up, and that the guest learns a new route through it. Without
// that route, the guest cannot answer a ping from the new address.
func (s *peering) checkUnbroken(t *testing.T, after string) {
	t.Helper()
	time.Sleep(s.detection)
	if log := saidOn(t, s.Bed, "client", "cat /tmp/bird.log"); strings.Contains(log, bfdDown) ||
		strings.Contains(log, "BGP session closed") {
		t.Fatalf("the session has ended after %s:\n%s", after, log)
	}

	s.announced++
	address := fmt.Sprint("10.80.0.", s.announced)
	_, err := s.Run(t.Context(), "client",
		`ip address add $1/32 dev lo && echo "route $1/32 blackhole;" >> /tmp/routes && birdc -s /tmp/bird.ctl configure`, address)
	must(t, err)
	until(t, s.Bed, func() error {
		_, err := s.Host("client").Exec(t.Context(), "ping", "-c1", "-W5", "-I", address, guestAddr)
		return err
	})
}

const bfdDown = "from Up to Down"

// checkNoticesSilence shows that checkUnbroken would have seen an outage.
func (s *peering) checkNoticesSilence(t *testing.T) {
	t.Helper()
	for _, host := range s.hosts {
		if s.Host(host).State() == lab.StateRunning {
			powerOff(t, s.Bed, host)
		}
	}
	awaitOn(t, s.Bed, "client", "grep -q '"+bfdDown+"' /tmp/bird.log && grep -q 'BGP session closed' /tmp/bird.log")
}

// restartDaemon checks that a restart leaves the session, the guest and the replica's disk where they were.
func (s *peering) restartDaemon(t *testing.T, host string) {
	t.Helper()
	before := protectedNow(t, s.Bed)
	onHost(t, s.Bed, host, "systemctl restart hamgr")
	must(t, s.WaitCluster(t.Context()))
	after := before
	if host == before.Primary || host == before.Backup {
		after = protectedAfter(t, s.Bed, before.Generation)
		const mostChanged = 16 << 20 // The disk has over 50 MiB of data.
		if copied := after.Stats.DiskCopied; copied > mostChanged {
			t.Errorf("%d bytes were copied after the restart on %s, want only the changed blocks", copied, host)
		}
	}
	if after.Primary != before.Primary || after.Backup != before.Backup {
		t.Errorf("the restart on %s has changed the hosts from %s and %s to %s and %s",
			host, before.Primary, before.Backup, after.Primary, after.Backup)
	}
	s.checkUnbroken(t, "the restart on "+host)
}
