//go:build soak

package testbed

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// These tests give an owner's jobs to a guest that hamgr has moved, and to an unprotected twin. Each job must have the
// twin's result. Some may instead be refused while the guest is away from its image, if that changes nothing.
//
// Each job gets a new guest in each situation, because one job can hide a fault from the next: a start, for example,
// replaces the live definition. The guests have no operating system, so QEMU's monitor writes to their disks.

func TestTwinJobsInBufferMode(t *testing.T)  { compareJobs(t, core.Buffer) }
func TestTwinJobsInRestartMode(t *testing.T) { compareJobs(t, core.ModeRestart) }

const jobPool = "vms"

// jobTools precedes each script. $G is the guest, $OWN the owner's name for its image, and $K a directory for copies.
const jobTools = `G=$(virsh -q domname $UUID 2>/dev/null || true) K=/root/$UUID
disk() { virsh -q domblklist "$@" | awk '$1 == "vda" {print $2}'; }
digest() { qemu-img convert -U -O raw "$1" $K.raw && sha256sum <$K.raw; }
io() { virsh -q qemu-monitor-command $G --hmp "qemu-io -d virtio-disk0/virtio-backend \"$1\""; }
write() { io "write -P $1 ${1}M 256k" && io flush; }
protected() { if [ $PROTECTED = true ]; then "$@"; fi; }
solo() { if [ $PROTECTED = true ]; then hamgr solo $G -- "$@"; else "$@"; fi; }
mkdir -p $K
`

// viewGuest prints what an owner can tell about a guest, wherever its disk is.
const viewGuest = `virsh -q domstate $G | sed s/paused/running/
echo snapshots: $(virsh -q snapshot-list $G --name)
echo data: $(digest $(disk $G))
[ "$(disk $G)" = "$(disk $G --inactive)" ] || echo the next start uses $(disk $G --inactive)`

// jobStep is a command of a job.
type jobStep struct {
	command string
	result  string // prints what the command has produced besides the guest's state
	onH1    bool   // it runs on the host of the owner's image, even if the guest is elsewhere
	// needsImage means that it may fail while the guest is away. The job then goes on only if it is independent.
	needsImage, independent bool
}

// saveWith returns a step that saves a path, and shows whether the copy is a file with the guest's data.
func saveWith(tool, path string, needsImage bool) jobStep {
	commands := map[string]string{
		"cp":  "cp -a " + path + " $K/copy",
		"tar": "tar -cSf $K/tar " + path + " && tar -xf $K/tar -C $K --transform 's,.*,copy,S'",
	}
	return jobStep{
		command: "rm -f $K/copy; " + commands[tool], result: "stat -c %F $K/copy; digest $K/copy",
		onH1: needsImage, needsImage: needsImage, independent: true,
	}
}

var (
	stopGuest  = jobStep{command: "virsh destroy $G"}
	startGuest = jobStep{command: "virsh start $G"}
)

var ownerJobs = map[string][]jobStep{
	"archivers and a restart": {
		saveWith("cp", "$OWN", true), saveWith("tar", "$OWN", true),
		saveWith("cp", "$(disk $G)", false), saveWith("tar", "$(disk $G)", false),
		stopGuest, startGuest, {command: "write 4"},
	},
	"internal snapshot": {
		{command: "solo virsh snapshot-create-as $G monday", needsImage: true}, {command: "write 4"},
		{command: "solo virsh snapshot-revert $G monday"}, {command: "write 5"},
		{command: "solo virsh snapshot-delete $G monday"},
	},
	"external snapshot": {
		{command: "solo virsh snapshot-create-as $G monday --disk-only"}, {command: "write 4"},
		stopGuest, startGuest, {command: "write 5"},
		{command: "solo virsh snapshot-revert $G monday --running"}, {command: "write 6"},
		{command: "solo virsh snapshot-delete $G monday"},
	},
	"blockcommit": {
		{command: "solo virsh snapshot-create-as $G backup --disk-only --no-metadata"}, {command: "write 4"},
		{command: "solo virsh blockcommit $G vda --active --pivot --wait"}, {command: "write 5"},
		stopGuest, startGuest,
	},
	"virt-clone": {
		stopGuest,
		{command: "virt-clone --original $G --name $G-clone --auto-clone", result: "digest $(disk $G-clone)"},
		startGuest, {command: "write 4", result: "digest $(disk $G-clone)"},
	},
	"rename": { // as in docs/recipes.md
		stopGuest,
		{command: "protected hamgr unprotect $G; virsh domrename $G $G-new; virsh start $G-new; " +
			"protected hamgr protect $G-new --mode $MODE"},
		{command: "write 4"}, stopGuest, startGuest,
	},
}

// jobSituations lead a protected guest away from h1, and perhaps back. It writes on its way, as its twin has.
var jobSituations = []struct {
	name  string
	reach func(g *jobGuest)
}{
	{"move", func(g *jobGuest) { g.move("h2"); g.sh("write 2; write 3") }},
	{"failover", func(g *jobGuest) { g.sh("write 2"); g.failOver(); g.sh("write 3") }},
	{"return", (*jobGuest).leaveAndReturn},
	{"unprotect", func(g *jobGuest) { g.leaveAndReturn(); g.unprotect() }},
}

func compareJobs(t *testing.T, mode core.Mode) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	for _, host := range b.hosts {
		onHost(t, b, host, PoolScript(jobPool))
	}
	for name, job := range ownerJobs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			twin := newJobGuest(t, b, mode)
			twin.sh("write 2; write 3")
			var want []string
			for _, step := range job {
				twin.sh(step.command)
				want = append(want, twin.view(step))
			}
			twin.remove()

			for _, situation := range jobSituations {
				t.Run(situation.name, func(t *testing.T) {
					g := newJobGuest(t, b, mode)
					defer g.remove()
					g.protect()
					situation.reach(g)
					g.perform(job, want)
					g.checkCopies()
				})
			}
		})
	}
}

type jobGuest struct {
	t               *testing.T
	b               *Bed
	mode            core.Mode
	uuid, own, host string
	protected       bool
}

var jobGuests atomic.Int32

func newJobGuest(t *testing.T, b *Bed, mode core.Mode) *jobGuest {
	number := jobGuests.Add(1)
	name := fmt.Sprint("job", number)
	g := &jobGuest{t: t, b: b, mode: mode, host: "h1", own: PoolDir(jobPool) + "/" + name + ".qcow2"}
	must(t, b.Start(t.Context(), g.host, image.Guest{
		Name: name, Bare: true, MemoryMiB: image.EchoMiB, MAC: fmt.Sprintf("52:54:00:78:02:%02x", number%256),
		Disks: []image.Disk{{File: g.own, Format: "qcow2", SizeMiB: 8, Idle: true}},
	}))
	g.uuid = strings.TrimSpace(saidOn(t, b, g.host, "virsh -q domuuid "+name))
	g.sh(`empty=$(digest $OWN); write 1; [ "$(digest $OWN)" != "$empty" ]`)
	return g
}

func (g *jobGuest) run(host, script string) (string, error) {
	variables := fmt.Sprintf("set -e; UUID=%s OWN=%s MODE=%s PROTECTED=%t\n", g.uuid, g.own, g.mode, g.protected)
	text, err := g.b.Run(g.t.Context(), host, `eval "$1"; eval "$2"`, variables+jobTools, script)
	if err != nil {
		return text, fmt.Errorf("%s on %s has failed:\n%s", script, host, text)
	}
	return text, nil
}

// sh runs a script on the guest's host.
func (g *jobGuest) sh(script string) string {
	g.t.Helper()
	text, err := g.run(g.host, script)
	must(g.t, err)
	return text
}

func (g *jobGuest) hostOf(step jobStep) string {
	if step.onH1 {
		return "h1"
	}
	return g.host
}

// view returns the guest's state and the result of a step.
func (g *jobGuest) view(step jobStep) string {
	g.t.Helper()
	text := g.sh(viewGuest)
	if step.result != "" {
		result, _ := g.run(g.hostOf(step), step.result) // Its messages differ from the twin's.
		text += result
	}
	return text
}

// perform runs a job, and compares the view after each step with the twin's.
func (g *jobGuest) perform(job []jobStep, want []string) {
	const unchanged = viewGuest + "\ndisk $G"
	for i, step := range job {
		before := g.sh(unchanged)
		_, err := g.run(g.hostOf(step), step.command)
		if err != nil && (!step.needsImage || g.host == "h1") {
			g.t.Fatal(err)
		}
		g.settle()
		if err == nil {
			if got := g.view(step); got != want[i] {
				g.t.Fatalf("after %s, got\n%s\nwant the twin's\n%s", step.command, got, want[i])
			}
			continue
		}

		g.t.Log(err)
		if after := g.sh(unchanged); after != before {
			g.t.Fatalf("after the failure, got\n%s\nwant no change from\n%s", after, before)
		}
		if !step.independent {
			return
		}
	}
}

// await waits until the status of a protected guest satisfies ok.
func (g *jobGuest) await(what string, ok func(apiv1.ProtectionStatus) bool) {
	g.t.Helper()
	await(g.t, g.b, what, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		for _, p := range s.Protections {
			if p.UUID == g.uuid {
				return ok(p)
			}
		}
		return false
	})
}

// settle waits until hamgr agrees with libvirt about the guest, and has a replica of it if it runs.
func (g *jobGuest) settle() {
	g.t.Helper()
	if !g.protected {
		return
	}
	phase := core.Protected
	if strings.Contains(g.sh("virsh domstate $G"), "shut off") {
		phase = core.Off
	}
	g.awaitOn(g.host, phase)
}

func (g *jobGuest) awaitOn(host string, phase core.Phase) {
	g.t.Helper()
	g.await(fmt.Sprintf("%s is %s on %s", g.own, phase, host), func(p apiv1.ProtectionStatus) bool {
		return p.Primary == host && p.Phase == phase && !p.Moving
	})
	g.host = host
}

func (g *jobGuest) protect() {
	g.protected = true
	g.sh("hamgr protect $G --backup h2 --mode $MODE")
}

func (g *jobGuest) unprotect() {
	g.sh("hamgr unprotect $G")
	g.protected = false
}

func (g *jobGuest) move(host string) {
	g.sh("hamgr move $G " + host)
	g.awaitOn(host, core.Protected)
}

// failOver first compares the replica. A failover discards the writes since the last checkpoint, and the comparison takes one.
func (g *jobGuest) failOver() {
	g.sh("hamgr verify $G --rate 1000 && hamgr failover $G --now --yes --timeout 2m")
	g.awaitOn("h2", core.Protected)
}

func (g *jobGuest) leaveAndReturn() {
	g.move("h2")
	g.sh("write 2")
	g.move("h1")
	until(g.t, g.b, func() error {
		_, err := g.run(g.host, "disk $G --inactive | grep -Fx $OWN")
		return err
	})
	g.settle()
	g.sh("write 3")
}

// checkCopies compares the guest with its replica, and has qemu-img check its files on h1. It stops the guest for that,
// because QEMU keeps the counts in memory when it deletes a snapshot.
func (g *jobGuest) checkCopies() {
	if g.protected {
		g.sh("hamgr verify $G --rate 1000")
	}
	g.sh("virsh destroy $G")
	isOurs := func(path string) bool { return strings.Contains(path, strings.TrimSuffix(g.own, "qcow2")) }
	_, err := g.b.CheckImages(g.t.Context(), "h1", isOurs, PoolDir(jobPool))
	must(g.t, err)
}

// remove ends the guest, so that it takes no CPU time from the others. After a failure, it first shows its state.
func (g *jobGuest) remove() {
	if g.t.Failed() {
		text, _ := g.run(g.host, "set +e; disk $G; ls -l ${OWN%.*}.*; hamgr status $G; hamgr disks $G; hamgr events $G")
		g.t.Log(text)
	}
	_, _ = g.run(g.host, "set +e; protected hamgr unprotect $G; virsh destroy $G") // It may be off.
}
