//go:build soak

package testbed

import (
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	poll "github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/lab"
)

// In these tests, a guest from virt-install serves pgbench from its default image. Three times, its host loses power and
// returns, and hamgr balance brings the guest back.

func TestDebianReturnsInBufferMode(t *testing.T)  { returnDebian(t, core.Buffer) }
func TestDebianReturnsInRestartMode(t *testing.T) { returnDebian(t, core.ModeRestart) }

const (
	returnClients = 2
	// awaitDatabase slows a booting guest less than SSH logins would.
	awaitDatabase = "timeout 20m sh -c 'until PGSSLMODE=disable pg_isready -q -t 30 -U postgres -h " + lab.DebianIP +
		"; do sleep 3; done'"
	// bootSooner disables the other servers, and spares PostgreSQL an fsync of each file after a crash.
	bootSooner = "cd /etc && rm -f systemd/system/*.wants/nginx* systemd/system/*.wants/redis* && " +
		"echo recovery_init_sync_method = syncfs | tee -a postgresql/*/main/postgresql.conf"
	// runsFromDebianImage is a shell condition on both definitions of the guest.
	runsFromDebianImage = "virsh domblklist debian | grep -q ' " + debianImage + " *$' && " +
		"virsh domblklist --inactive debian | grep -q ' " + debianImage + " *$'"
)

// returningDebian is the guest, and what its clients have been told.
type returningDebian struct {
	t    *testing.T
	b    *Bed
	mode core.Mode

	stop      func() (int, error) // ends the current pgbench
	confirmed int                 // transactions of all earlier ones
	unknown   int                 // transactions that were open when a connection broke
}

func returnDebian(t *testing.T, mode core.Mode) {
	ctx, images := t.Context(), filepath.Dir(debianImage)
	volumes := []lab.Volume{{Dir: images, Size: 6 << 30}} // It loses what is unflushed.
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts, Volumes: volumes}, 3)
	d := &returningDebian{t: t, b: b, mode: mode}
	defer showOwnImage(t, b)
	must(t, b.StartDebian(ctx, d.say,
		"virsh destroy debian && virt-xml debian --edit --memory 512,maxmemory=512",
		"virt-xml debian --edit --vcpus 1,maxvcpus=1 && virsh start debian",
		"qemu-img info -U "+debianImage+" | grep 'lazy refcounts: true'", awaitDatabase))
	onHost(t, b, "client", pgbenchProgram+" -i -q postgres")
	// As after its first week, the image is no longer preallocated, so that each further write allocates a cluster.
	text, err := b.InDebian(ctx, bootSooner+" && sync && fstrim -v /")
	d.say(done(t, text, err))
	tell(t, b, "h1", "protect", "debian", "--mode", string(mode), "--wait=false")

	for round := range powerOffs {
		d.failAndReturn()
		checked, err := b.CheckImages(ctx, "h1", nil, images)
		if err != nil || checked != 1 {
			t.Fatalf("got %d checked images and error %v, want one sound image", checked, err)
		}
		d.say(fmt.Sprintf("return %d: its image is sound, and has all %d transactions", round+1, d.confirmed))
	}
	tell(t, b, "h1", "verify", "debian", "--rate", "1000")
	onHost(t, b, "h1", "hamgr status --check")

	// Without checkpoints, the emulated guest completes the remaining checks much sooner.
	tell(t, b, "h1", "unprotect", "debian")
	must(t, b.waitSSH(ctx, "sync && echo 3 >/proc/sys/vm/drop_caches"))
	must(t, b.checkDatabaseFiles(ctx))
	d.checkTransactions()
	onHost(t, b, "h1", runsFromDebianImage+" && virsh destroy debian && qemu-img check "+debianImage+" || [ $? = 3 ]")
}

func (d *returningDebian) say(what string) { fmt.Fprint(testLog{d.t}, what) }

// failAndReturn cuts the power of h1, and waits until the guest is protected there again on its own image.
func (d *returningDebian) failAndReturn() {
	t, b, ctx := d.t, d.b, d.t.Context()
	before, err := b.debianProtected(ctx, "")
	must(t, err)
	onHost(t, b, "h1", runsFromDebianImage)
	d.startLoad()
	d.say("h1 loses power")
	powerOff(t, b, "h1")
	await(t, b, "the guest runs on another host", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary != before.Primary && g.Phase != core.Recovering
	})
	if d.mode == core.ModeRestart {
		onHost(t, b, "client", awaitDatabase)
		confirmed, _ := d.stop() // Its clients have lost their connections.
		d.confirmed, d.unknown = d.confirmed+confirmed, d.unknown+returnClients
		d.checkTransactions()
		d.startLoad()
	}
	d.awaitProgress()
	_, err = b.debianProtected(ctx, "h1")
	must(t, err)

	must(t, b.Host("h1").Start())
	must(t, b.Host("h1").Ready(ctx))
	must(t, b.WaitCluster(ctx))
	d.say("h1 is back; hamgr balance")
	d.say(tell(t, b, "h3", "balance", "--yes"))
	d.patiently(func() error {
		_, err := b.Run(ctx, "h1", runsFromDebianImage+" && virsh domstate debian && hamgr status --check")
		return err
	})
	d.awaitProgress()
	confirmed, err := d.stop()
	must(t, err)
	d.confirmed += confirmed
	d.checkTransactions()
}

// patiently repeats try for as long as a copy of the guest can take.
func (d *returningDebian) patiently(try func() error) {
	d.t.Helper()
	var err error
	poll.Within(d.t.Context(), 10*time.Minute, 2*time.Second, func() bool { err = try(); return err == nil })
	must(d.t, err)
}

// startLoad limits the rate, so that the emulated guest leaves its hosts some CPU time.
func (d *returningDebian) startLoad() {
	d.stop = startPgbench(d.t, d.b, fmt.Sprintf("-c %d --rate 20", returnClients))
	d.awaitProgress()
}

func (d *returningDebian) awaitProgress() {
	d.t.Helper()
	want := d.transactions() + 50
	d.patiently(func() error {
		if got := d.transactions(); got < want {
			return fmt.Errorf("got %d transactions, want %d", got, want)
		}
		return nil
	})
}

func (d *returningDebian) transactions() int {
	d.t.Helper()
	text := saidOn(d.t, d.b, "client", "PGSSLMODE=disable "+psql+" -c 'select count(*) from pgbench_history'")
	n, err := strconv.Atoi(lastLine(text))
	must(d.t, err)
	return n
}

// checkTransactions requires that no pgbench runs. It resolves the transactions whose outcome was unknown.
func (d *returningDebian) checkTransactions() {
	d.t.Helper()
	got := d.transactions()
	if got < d.confirmed || got > d.confirmed+d.unknown {
		d.t.Fatalf("got %d transactions, want the %d confirmed ones and at most %d more", got, d.confirmed, d.unknown)
	}
	d.confirmed, d.unknown = got, 0
}
