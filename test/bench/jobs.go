package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// ownersJobs times the commands that an owner waits for, each beside the plain tool for the same job.
var ownersJobs = section{name: "jobs", limit: time.Hour, run: measureJobs}

var (
	jobsMiB   = flag.String("jobs-mib", "64,4096", "section jobs: data in the guest's image, separated by commas")
	jobsNames = flag.String("jobs", "", "section jobs: jobs, separated by commas (default: all): "+strings.Join(jobNames(), ", "))
)

const (
	jobsImages  = "/var/lib/libvirt/images"
	twinImage   = jobsImages + "/plain.qcow2"
	jobsBackups = "/var/backups/jobs"
	// jobLimit is how long a guest may take to be protected after a job.
	jobLimit = 10 * time.Minute
	// largeJobMiB is the least data for which a job's target applies. With less, the fixed times dominate.
	largeJobMiB = 2048
)

// fillJobImages creates the images of g1 and of its unprotected twin, with $1 MiB of random data in twice that space.
const fillJobImages = `mkdir -p .` + jobsImages + ` .` + jobsBackups + `; images=.` + jobsImages + `
head -c "$1M" /dev/urandom >$images/noise; truncate -s "$(($1 * 2))M" $images/noise
qemu-img convert -t none -f raw -O qcow2 $images/noise $images/g1.qcow2; rm $images/noise; cp $images/g1.qcow2 .` + twinImage

// plainTool is a job's peer. It works on the running twin, and writes to /srv/plain.
type plainTool struct {
	name    string
	before  string // is not timed
	outside string // see jobsLab.outside
	script  string // follows that
}

// libvirtJobBackup returns a script that backs the twin up, with further XML elements.
func libvirtJobBackup(elements string) string {
	return `echo '<domainbackup>` + elements + `<disks><disk name="vda" type="file"><target file="/srv/plain/backup"/></disk>
</disks></domainbackup>' >/srv/plain/backup.xml
virsh -q backup-begin plain /srv/plain/backup.xml
while virsh domjobinfo plain | grep -q Unbounded; do sleep 0.05; done
virsh domjobinfo plain --completed | grep -q Completed; sync /srv/plain/backup`
}

const (
	stopTwin    = "virsh -q destroy plain"
	startTwin   = "virsh -q start plain"
	convertTwin = "qemu-img convert -t none -T none -O qcow2 ." + twinImage + " srv/plain/copy; sync srv/plain/copy"
)

var (
	blockCopy       = plainTool{name: "virsh blockcopy", script: "virsh -q blockcopy plain vda /srv/plain/copy --transient-job --wait --pivot"}
	blockResize     = plainTool{name: "virsh blockresize", script: `virsh -q blockresize plain vda "$(($1 * 2 + 1024))M"`}
	fullBackup      = plainTool{name: "virsh backup-begin", script: libvirtJobBackup("")}
	unchangedBackup = plainTool{
		name: "virsh backup-begin since a checkpoint", before: "virsh -q checkpoint-create-as plain last",
		script: libvirtJobBackup("<incremental>last</incremental>") + "; virsh -q checkpoint-delete plain last",
	}
	compareImages = plainTool{
		name: "qemu-img compare", before: stopTwin + "; cp " + twinImage + " /srv/plain/copy",
		outside: "qemu-img compare -T none ." + twinImage + " srv/plain/copy",
	}
	convertImage    = plainTool{name: "qemu-img convert", before: stopTwin, outside: convertTwin}
	startDomain     = plainTool{name: "virsh start", before: stopTwin, script: startTwin}
	convertAndStart = plainTool{name: "qemu-img convert and virsh start", before: stopTwin, outside: convertTwin, script: startTwin}
)

// ownersJob is a command of hamgr, which is timed until g1 is protected. Between two jobs, g1 runs on h1.
type ownersJob struct {
	name, command string
	before, after string // are not timed
	host          string // runs all three, and g1 after the command; h1 by default
	needsBackup   bool
	peer          plainTool // zero if there is none
	target        *Target   // for the ratio to the peer
}

const (
	protectJob    = "protect"
	fullBackupJob = "backup-full"
	unprotectJob  = "unprotect"

	stopForJob = "hamgr stop g1 --force --yes; hamgr status --wait 5m"
	moveForJob = "hamgr move g1; hamgr status --wait 5m"
)

// allJobs are in the order in which they run.
var allJobs = []ownersJob{
	{name: protectJob, command: "hamgr protect g1 --backup h2", peer: blockCopy},
	{name: "check", command: "hamgr check g1"},
	{name: "status", command: "hamgr status"},
	{name: "explain", command: "hamgr explain g1"},
	{name: "disks", command: "hamgr disks g1"},
	{name: "solo", command: "hamgr solo g1 -- true"},
	{name: "grow", command: "hamgr grow g1 vda +1G", peer: blockResize},
	{name: fullBackupJob, command: "hamgr backup g1 " + jobsBackups, peer: fullBackup},
	{name: "backup-unchanged", command: "hamgr backup g1 " + jobsBackups + " --since last", needsBackup: true, peer: unchangedBackup},
	{name: "backup-verify", command: "hamgr backup verify g1 " + jobsBackups, needsBackup: true, peer: compareImages},
	{
		name: "restore", command: "hamgr restore g1 " + jobsBackups + " --name copy --disks /srv/copy --yes",
		after: "virsh -q undefine copy; rm -r /srv/copy", needsBackup: true, peer: convertImage,
	},
	{name: "rehearse", command: "hamgr rehearse g1"},
	{name: "move", command: "hamgr move g1", host: "h2", after: moveForJob},
	{name: "start", before: stopForJob, command: "hamgr start g1", peer: startDomain},
	{name: "rollback", before: stopForJob, command: "hamgr rollback g1 " + jobsBackups + " --yes", needsBackup: true, peer: convertAndStart},
	{
		name: "disks-move", before: "mkdir /srv/other", command: "hamgr disks g1 --move /srv/other --disk vda --yes",
		peer: blockCopy, target: AtMost(1.3),
	},
	{
		name: "disks-move-away", host: "h2", before: "mkdir /srv/other; " + moveForJob,
		command: "hamgr disks g1 --move /srv/other --yes", peer: blockCopy, target: AtMost(1.3),
	},
	{name: unprotectJob, command: "hamgr unprotect g1 --yes"},
}

func jobNames() (names []string) {
	for _, j := range allJobs {
		names = append(names, j.name)
	}
	return names
}

// selectJobs returns the named jobs, or all, and those that they depend on.
func selectJobs(list string) ([]ownersJob, error) {
	names, err := parseNames("job", list, jobNames())
	if err != nil || names == nil {
		return allJobs, err
	}
	names = append(names, protectJob)
	if slices.ContainsFunc(allJobs, func(j ownersJob) bool { return j.needsBackup && slices.Contains(names, j.name) }) {
		names = append(names, fullBackupJob)
	}
	return slices.DeleteFunc(slices.Clone(allJobs), func(j ownersJob) bool { return !slices.Contains(names, j.name) }), nil
}

func measureJobs(ctx context.Context, r *run) error {
	jobs, err := selectJobs(*jobsNames)
	if err != nil {
		return err
	}
	var sizes []int
	for text := range strings.SplitSeq(*jobsMiB, ",") {
		mib, err := strconv.Atoi(text)
		if err != nil || mib < 1 {
			return fmt.Errorf("-jobs-mib: %q is not a positive number", text)
		}
		sizes = append(sizes, mib)
	}
	for _, mib := range sizes {
		if err := measureJobsWith(ctx, r, jobs, mib); err != nil {
			return fmt.Errorf("%d MiB: %w", mib, err)
		}
	}
	return nil
}

// jobsLab has g1 and its twin on h1. Both have no operating system.
type jobsLab struct {
	*run
	*testbed.Bed
	mib int
}

func measureJobsWith(ctx context.Context, r *run, jobs []ownersJob, mib int) error {
	r.say("a lab of three hosts, and two guests with %d MiB of data", mib)
	bed, err := testbed.Up(ctx, testbed.Options{
		Hosts: 3, Kind: lab.Stock, Out: filepath.Join(r.out, strconv.Itoa(mib)), Progress: io.Discard,
		Config: patientCluster,
	})
	if err != nil {
		return err
	}
	defer bed.Down()

	l := jobsLab{r, bed, mib}
	if err := l.defineGuests(ctx); err != nil {
		return err
	}
	for _, j := range jobs {
		if err := l.measure(ctx, j); err != nil {
			return fmt.Errorf("%s: %w", j.name, err)
		}
	}
	return nil
}

// script runs shell commands until one fails. $1 is the amount of data in MiB.
func (l jobsLab) script(ctx context.Context, host, text string) error {
	if text == "" {
		return nil
	}
	_, err := l.Run(ctx, host, "set -e\n"+text, strconv.Itoa(l.mib))
	return err
}

// outside is script for this machine, because the hosts lack qemu-img. Its working directory is the root of h1.
func (l jobsLab) outside(ctx context.Context, text string) error {
	cmd := exec.CommandContext(ctx, "sh", "-ec", text, "sh", strconv.Itoa(l.mib))
	cmd.Dir = l.PathOn("h1", "/")
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", text, err, said)
	}
	return nil
}

// defineJobGuest defines a guest whose disk bypasses the host's cache.
func defineJobGuest(name string) string {
	return fmt.Sprintf(`sed 's/ discard=/ cache="none" discard=/' /opt/hamgr/guest/%s.xml | virsh -q define /dev/stdin; virsh -q start %[1]s`, name)
}

func (l jobsLab) defineGuests(ctx context.Context) error {
	for i, name := range []string{"g1", "plain"} {
		source := &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: jobsImages + "/" + name + ".qcow2"}}
		g := image.Guest{
			Name: name, Bare: true, MemoryMiB: image.EchoMiB, MAC: fmt.Sprintf("52:54:00:78:01:%02x", i+1),
			Disks: []image.Disk{{Format: "qcow2", Idle: true, Source: source}},
		}
		if err := l.WriteDomain(g); err != nil {
			return err
		}
	}
	return errors.Join(l.WaitCluster(ctx), l.outside(ctx, fillJobImages), l.script(ctx, "h1", defineJobGuest("g1")))
}

// measure times a job just after its peer, because the speed of a machine drifts.
func (l jobsLab) measure(ctx context.Context, j ownersJob) error {
	var plain float64
	if j.peer.name != "" {
		var err error
		if plain, err = l.timePeer(ctx, j.peer); err != nil {
			return fmt.Errorf("%s: %w", j.peer.name, err)
		}
		l.say("%s: %.2f s", j.peer.name, plain)
	}
	took, err := l.timeJob(ctx, j)
	if err != nil {
		return err
	}
	l.say("%s: %.2f s", j.command, took)
	return j.addFigures(l.Report, l.mib, took, plain)
}

func (l jobsLab) timePeer(ctx context.Context, p plainTool) (seconds float64, err error) {
	if err := l.script(ctx, "h1", "mkdir -m 777 /srv/plain; "+defineJobGuest("plain")+"\n"+p.before+"\nsync -f "+jobsImages); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := errors.Join(l.outside(ctx, p.outside), l.script(ctx, "h1", p.script)); err != nil {
		return 0, err
	}
	seconds = time.Since(began).Seconds()
	return seconds, l.script(ctx, "h1", stopTwin+" || true; virsh -q undefine plain; rm -r /srv/plain")
}

func (l jobsLab) timeJob(ctx context.Context, j ownersJob) (seconds float64, err error) {
	host := cmp.Or(j.host, "h1")
	if err := l.script(ctx, host, j.before+"\nsync -f "+jobsImages); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := l.script(ctx, host, j.command); err != nil {
		return 0, err
	}
	if j.name != unprotectJob {
		if _, err := l.AwaitProtected(ctx, host, jobLimit, driver.On(host)); err != nil {
			return 0, err
		}
	}
	return time.Since(began).Seconds(), l.script(ctx, host, j.after)
}

// addFigures adds the job's time, and its ratio to the time of its peer.
func (j ownersJob) addFigures(r *Report, mib int, took, plain float64) error {
	name := fmt.Sprintf("%s_%d_mib", strings.ReplaceAll(j.name, "-", "_"), mib)
	err := r.Add(Figure{Name: name, Value: took, Unit: "s", Samples: 1, How: j.command})
	if j.peer.name == "" {
		return err
	}
	ratio := Figure{
		Name: name + "_ratio", Value: took / plain, Unit: "times " + j.peer.name, Samples: 1,
		Parts: map[string]float64{"hamgr_s": took, "plain_s": plain}, How: "until the guest is protected; the peer's guest never is",
	}
	if mib >= largeJobMiB {
		ratio.Target = j.target.advisory()
	}
	return errors.Join(err, r.Add(ratio))
}
