//go:build soak

package testbed

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
)

// TestDebianOutlivesDiskAndCable runs pgbench against a guest from virt-install while its disk dies, and again while
// the cable of its next host breaks. Neither is repaired before the checks.
func TestDebianOutlivesDiskAndCable(t *testing.T) {
	const images = "/var/lib/libvirt/images"
	ctx := t.Context()
	volumes := []lab.Volume{{Dir: images, Size: 6 << 30}}
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts, Volumes: volumes}, 3)
	say := func(what string) { fmt.Fprint(testLog{t}, what) }
	must(t, b.StartDebian(ctx, say))
	say("the guest has booted")
	session, err := b.login(ctx)
	must(t, err)
	onHost(t, b, "client", pgbenchProgram+" -i -q postgres")
	must(t, session.same("before the faults"))
	tell(t, b, "h1", "protect", "debian", "--mode", "buffer", "--wait=false")

	for _, fault := range []struct {
		name   string
		inject func(host string) error
	}{
		{"the disk dies", func(host string) error { return b.HostDisk(host, images).Die() }},
		{"the cable breaks", func(host string) error { return b.Host(host).Cut("guest") }},
	} {
		duringPgbench(t, b, func() {
			before, err := b.debianProtected(ctx, "")
			must(t, err)
			say(fault.name + " on " + before.Primary)
			must(t, fault.inject(before.Primary))
			await(t, b, "the guest runs on another host", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
				return g != nil && g.Primary != before.Primary && g.Phase != core.Recovering
			})
			say("the guest has left " + before.Primary)
		})
		must(t, session.same("after "+fault.name))
	}

	// Without checkpoints, the emulated guest completes the remaining checks much sooner.
	tell(t, b, "h1", "unprotect", "debian")
	must(t, b.waitSSH(ctx, "true"))
	log, err := b.InDebian(ctx, "sync && dmesg")
	must(t, err)
	if found := kernelIOError.FindAllString(log, 10); len(found) > 0 || !strings.Contains(log, "EXT4-fs") {
		t.Errorf("got %q in a kernel log of %d bytes, want a mounted disk and no I/O error", found, len(log))
	}
	must(t, session.close())
}

const pgbenchProgram = "PGSSLMODE=disable /opt/debian/pgbench -h " + lab.DebianIP + " -U postgres"

var (
	kernelIOError = regexp.MustCompile(`(?i).*(I/O error|EXT4-fs error|aborting journal|remounting filesystem).*`)
	pgbenchTotal  = regexp.MustCompile(`transactions actually processed: (\d+)`)
)

// duringPgbench calls disturb while pgbench uses the protected guest. It checks that pgbench keeps its connections, and
// that the database has exactly the transactions that it has confirmed.
func duringPgbench(t *testing.T, b *Bed, disturb func()) {
	t.Helper()
	_, err := b.debianProtected(t.Context(), "")
	must(t, err)
	database, err := b.talk(t.Context(), "sh", "-c", "PGSSLMODE=disable exec stdbuf -oL "+psql)
	must(t, err)
	committed := func() int {
		text, err := database.ask("select count(*) from pgbench_history;")
		must(t, err)
		n, err := strconv.Atoi(text)
		must(t, err)
		return n
	}
	progress := func() {
		want := committed() + 20
		until(t, b, func() error {
			time.Sleep(time.Second) // Counting competes with pgbench.
			if got := committed(); got < want {
				return fmt.Errorf("got %d transactions, want %d", got, want)
			}
			return nil
		})
	}

	before := committed()
	stop := startPgbench(t, b, "-c 4")
	progress()
	disturb()
	progress()

	confirmed, err := stop()
	must(t, err)
	if got := committed() - before; got != confirmed {
		t.Fatalf("got %d transactions in the database, want the %d that pgbench has completed", got, confirmed)
	}
	t.Logf("the database has all %d transactions", confirmed)
	must(t, database.close())
}

// startPgbench returns a function that stops pgbench, and returns the number of its confirmed transactions. Its error
// means that a client has lost its connection. The keepalives let a client notice that the guest has rebooted.
func startPgbench(t *testing.T, b *Bed, options string) (stop func() (confirmed int, err error)) {
	t.Helper()
	const database = "'dbname=postgres keepalives_idle=5 keepalives_interval=5 keepalives_count=120'"
	var report strings.Builder
	pgbench := b.Host("client").Command(t.Context(), "sh", "-c",
		"echo $$ >/run/pgbench.pid; exec timeout 40m env "+pgbenchProgram+" -n -N -T 1800 "+options+" "+database)
	pgbench.Stdout, pgbench.Stderr = &report, &report
	must(t, pgbench.Start())

	return func() (int, error) {
		t.Helper()
		// SIGALRM tells pgbench that its time is up. It has already exited if it has no client left.
		onHost(t, b, "client", "pkill -ALRM -P $(cat /run/pgbench.pid) || true")
		failure := pgbench.Wait()
		total := pgbenchTotal.FindStringSubmatch(report.String())
		if total == nil {
			t.Fatalf("got error %v from pgbench, want its report:\n%s", failure, &report)
		}
		confirmed, err := strconv.Atoi(total[1])
		must(t, err)
		if failure != nil {
			return confirmed, fmt.Errorf("pgbench: %w:\n%s", failure, &report)
		}
		return confirmed, nil
	}
}
