package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
	"github.com/hamgr/hamgr/test/volume"
)

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30

	diskImages     = "/srv/images"
	diskVolumeSize = 12 * gib

	// Every guest runs on diskPrimary, and has its replica on diskBackup.
	diskPrimary = "h1"
	diskBackup  = "h2"

	unlimitedCopies = "sync_mib_per_s: 100000\nverify_mib_per_s: 100000\n"
	// patientCluster keeps a saturated machine from looking like a dead host.
	patientCluster = "election_timeout: 2s\n" +
		"heartbeat: {min_timeout: 3s, timeout: 3s, second_path_timeout: 6s, restart_grace: 20s}\n"

	// replicasOnMachine puts disk_dir on the machine's own file system. A host's root is an overlay, which ignores
	// sync_file_range.
	replicasOnMachine = "mkdir -p /var/log/lab/replicas " + testbed.DiskDir +
		" && mount --bind /var/log/lab/replicas " + testbed.DiskDir
	imagesInMemory = "mkdir -p " + diskImages + " && mount -t tmpfs -o mode=755 images " + diskImages

	// settleLimit is how long a replica may take to equal the disk of an idle guest.
	settleLimit = 10 * time.Second
)

// diskStorage says where a lab keeps its disks. By default, the guests' images are in memory, and the replicas on the
// machine's disk.
type diskStorage struct {
	slowImages, slowReplicas bool // each host has a slow volume for them
	defaultTimeouts          bool // for a part that measures an outage
	ownKernels               bool // the hosts have DRBD, and the part creates their devices
}

// diskLab is the cluster of one version of hamgr. Its slow volumes delay requests only within a call of at.
type diskLab struct {
	*testbed.Bed
	volumes []*volume.Volume
	guests  map[string]*diskGuest // by their purpose
	started byte                  // the number of guests so far
	mirrors int                   // the number of mirror servers so far
}

func newDiskLab(ctx context.Context, out, program string, storage diskStorage) (*diskLab, error) {
	o := testbed.Options{
		Hosts: 3, Kind: lab.Stock, Out: out, Program: program, Progress: io.Discard, Config: unlimitedCopies,
	}
	var scripts []string
	place := func(slow bool, dir, otherwise string) {
		if slow {
			o.Volumes = append(o.Volumes, lab.Volume{Dir: dir, Size: diskVolumeSize, Speed: &volume.Speed{}})
		} else {
			scripts = append(scripts, otherwise)
		}
	}
	if storage.ownKernels {
		o.Kind, o.DRBD = lab.UML, true
	} else {
		place(storage.slowImages, diskImages, imagesInMemory)
		place(storage.slowReplicas, testbed.DiskDir, replicasOnMachine)
		if !storage.defaultTimeouts {
			o.Config += patientCluster
		}
	}

	bed, err := testbed.Up(ctx, o)
	if err != nil {
		return nil, err
	}
	l := &diskLab{Bed: bed, guests: map[string]*diskGuest{}}
	errs := []error{bed.WaitCluster(ctx)}
	for _, host := range bed.Nodes() {
		for _, script := range scripts {
			_, err := bed.Run(ctx, host, script)
			errs = append(errs, err)
		}
		for _, spec := range o.Volumes {
			v, err := bed.Host(host).Volume(spec.Dir)
			l.volumes, errs = append(l.volumes, v), append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		l.down()
		return nil, err
	}
	return l, nil
}

// down ends the lab, and keeps only its logs.
func (l *diskLab) down() {
	for _, g := range l.guests {
		g.close()
	}
	l.Down()
	for _, pattern := range []string{"bin", "logs/*/replicas", "logs/*.disk"} {
		paths, _ := filepath.Glob(filepath.Join(l.Out, pattern))
		for _, path := range paths {
			os.RemoveAll(path)
		}
	}
}

// at calls a function while all slow volumes have the given speed.
func (l *diskLab) at(speed volume.Speed, measure func() error) error {
	err := l.setSpeed(speed)
	if err == nil {
		err = measure()
	}
	return errors.Join(err, l.setSpeed(volume.Speed{}))
}

func (l *diskLab) setSpeed(speed volume.Speed) (err error) {
	for _, v := range l.volumes {
		err = errors.Join(err, v.SetSpeed(speed))
	}
	return err
}

// diskImage describes the contents of a new image, as for diskload.Fill.
type diskImage struct {
	extents      int
	extent, hole int64
}

func filledImage(size int64) diskImage { return diskImage{extents: 1, extent: size} }
func thinImage(size int64) diskImage   { return diskImage{extents: 1, hole: size} }

func (i diskImage) data() int64 { return int64(i.extents) * i.extent }

// diskGuest is a load guest in one variant.
type diskGuest struct {
	guestOnHost
	lab     *diskLab
	variant diskVariant
	purpose string
	disks   []string // the paths of its images on the primary
	client  *diskload.Client

	backup     string        // the host with its replica or mirror, if it has one
	generation uint64        // of that replica
	mirror     *mirrorServer // the target of that mirror

	idle    sample // the CPU time that its processes take in a second without a load
	thinEnd int64  // the loads have used its thin disk up to here
}

// guest returns the variant's guest for a purpose. It first starts an unprotected one if there is none.
func (l *diskLab) guest(ctx context.Context, v diskVariant, purpose string, images ...diskImage) (*diskGuest, error) {
	if g := l.guests[v.name+purpose]; g != nil {
		return g, nil
	}
	g := l.newGuest(v, purpose)
	for i, image := range images {
		g.disks = append(g.disks, fmt.Sprintf("%s/%s-%s.raw", diskImages, g.name, diskload.Target(i)))
		if err := diskload.Fill(g.image(i), image.extents, image.extent, image.hole); err != nil {
			return nil, err
		}
	}
	return g, g.start(ctx, diskload.UsedMiB)
}

// newGuest returns a guest that has no disks yet, and is not running.
func (l *diskLab) newGuest(v diskVariant, purpose string) *diskGuest {
	l.started++ // hamgr remembers earlier guests, so each has a new name.
	return &diskGuest{
		guestOnHost: guestOnHost{l.Bed, diskPrimary, fmt.Sprintf("%s%d", purpose, l.started)},
		lab:         l, variant: v, purpose: purpose,
	}
}

// start boots the guest that newGuest has returned last.
func (g *diskGuest) start(ctx context.Context, memoryMiB uint) (err error) {
	const firstNumber = 110
	g.client, err = g.StartLoadGuest(ctx, diskPrimary, diskload.Guest{
		Name: g.name, Number: firstNumber + g.lab.started%100, Disks: g.disks, MemoryMiB: memoryMiB,
	})
	if err == nil {
		g.lab.guests[g.variant.name+g.purpose] = g
	}
	return err
}

func (g *diskGuest) close() {
	g.client.Close()
	g.mirror.stop()
}

// remove deletes the guest and its images from all hosts.
func (g *diskGuest) remove(ctx context.Context) error {
	errs := []error{g.unprotect(ctx)}
	g.close()
	delete(g.lab.guests, g.variant.name+g.purpose)
	for _, host := range []string{diskPrimary, diskBackup} {
		_, err := g.Run(ctx, host, `virsh -q destroy "$1"; virsh -q undefine "$1"; rm -f "$2/$1"-*`, g.name, diskImages)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// image returns the path at which this process reaches one of the guest's own images.
func (g *diskGuest) image(disk int) string { return g.PathOn(diskPrimary, g.disks[disk]) }

// replica is like image for the copy on the backup host.
func (g *diskGuest) replica(disk int) (string, error) {
	if g.mirror != nil {
		return g.PathOn(g.backup, g.mirrorImage(disk)), nil
	}
	return g.ReplicaImage(g.backup, g.name, diskload.Target(disk))
}

// protect gives the guest the replica or mirror of its variant, unless it has one.
func (g *diskGuest) protect(ctx context.Context) error {
	switch {
	case g.backup != "":
		return nil
	case g.variant == diskMirror:
		_, err := g.startMirror(ctx)
		return err
	case g.variant.mode == "":
		return nil
	}
	if _, err := g.Protect(ctx, diskPrimary, g.name, "--mode", string(g.variant.mode), "--backup", diskBackup); err != nil {
		return err
	}
	return g.awaitReplica(ctx)
}

// awaitReplica waits until hamgr protects the guest, and notes where.
func (g *diskGuest) awaitReplica(ctx context.Context) error {
	var p apiv1.ProtectionStatus
	_, err := g.AwaitStatus(ctx, diskPrimary, turnLimit, g.name+" is protected", func(s apiv1.Status) bool {
		p, _ = s.Guest(g.name)
		return p.Phase == core.Protected
	})
	if err == nil && p.Primary != diskPrimary {
		err = fmt.Errorf("%s has moved to %s", g.name, p.Primary)
	}
	g.backup, g.generation = p.Backup, p.Generation
	return err
}

// unprotect undoes protect, and waits until the copy is deleted.
func (g *diskGuest) unprotect(ctx context.Context) (err error) {
	switch {
	case g.backup == "":
		return nil
	case g.mirror != nil:
		err = g.stopMirror(ctx)
	default:
		if _, err = g.Tell(ctx, diskPrimary, "unprotect", "--yes", g.name); err != nil {
			return err
		}
		err = errors.Join(g.awaitUnreplicated(ctx), pollUntil(ctx, "the replica is deleted", func() (bool, error) {
			_, err := g.replica(0)
			return errors.Is(err, os.ErrNotExist), nil
		}))
	}
	g.backup = ""
	for _, v := range g.lab.volumes {
		err = errors.Join(err, v.Trim())
	}
	return err
}

// keptReplica returns errLostReplica unless the guest still has the replica that awaitReplica has seen.
func (g *diskGuest) keptReplica(ctx context.Context) error {
	if g.variant.mode == "" {
		return nil
	}
	s, err := g.Status(ctx, diskPrimary)
	if err != nil {
		return err
	}
	if p, _ := s.Guest(g.name); p.Phase == core.Protected && p.Generation == g.generation {
		return nil
	}
	events, err := g.Events(ctx, diskPrimary)
	if err != nil {
		return err
	}
	for _, e := range events {
		if e.Domain == g.name && e.Generation > g.generation {
			return fmt.Errorf("%w: %s: %s", errLostReplica, e.Kind, e.Cause)
		}
	}
	return errLostReplica
}

// regainReplica returns the result of keptReplica as lost. After a loss, it waits for a new replica.
func (g *diskGuest) regainReplica(ctx context.Context) (lost, err error) {
	if lost = g.keptReplica(ctx); !errors.Is(lost, errLostReplica) {
		return nil, lost
	}
	if err := g.awaitReplica(ctx); err != nil {
		return nil, fmt.Errorf("after %q: %w", lost.Error(), err)
	}
	return lost, nil
}

// compare returns errWrongData unless a range of an idle guest's disk equals its copy.
func (g *diskGuest) compare(ctx context.Context, disk int, from, to int64) error {
	if g.backup == "" {
		return nil
	}
	var difference error
	settling, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	if wait.Until(settling, 200*time.Millisecond, func() bool {
		var replica string
		if replica, difference = g.replica(disk); difference == nil {
			difference = diskload.CompareRange(g.image(disk), replica, from, to)
		}
		return difference == nil
	}) == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %w", errWrongData, difference)
}

// evict flushes a disk and its copy, and removes both from the page cache.
func (g *diskGuest) evict(disk int) error {
	err := diskload.Evict(g.image(disk))
	if err != nil || g.backup == "" {
		return err
	}
	replica, err := g.replica(disk)
	if err != nil {
		return err
	}
	return diskload.Evict(replica)
}

// checkWrites returns errWrongData unless an image has every write that the guest has confirmed.
func checkWrites(result diskload.Result, path string) error {
	image, err := os.Open(path)
	if err != nil {
		return err
	}
	defer image.Close()
	if err := result.Check(image); err != nil {
		return fmt.Errorf("%w: %s: %w", errWrongData, path, err)
	}
	return nil
}
