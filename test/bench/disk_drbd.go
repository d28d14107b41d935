package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/testbed"
)

// DRBD needs hosts with a kernel of their own. Their system calls are many times slower than a real host's, which costs
// hamgr more than it costs DRBD, because DRBD runs in the kernel. Only restart mode corresponds to what DRBD does.
var (
	fastDRBD = drbdPart("drbd-fast", "user-mode hosts with all disks in memory", 0)
	slowDRBD = drbdPart("drbd-slow", "user-mode hosts whose devices delay each request by 5 to 10 ms", 5)
)

const (
	drbdDiskMiB = 64

	// drbdDevices creates the devices /dev/mapper/NAME of a host, which delay each request by $1 ms. A guest's disk has
	// $2 MiB.
	drbdDevices = `set -e
modprobe brd rd_nr=5 rd_size=$((4 * $2 * 1024))
modprobe -a dm-delay drbd
minor=0
for name in unprotected restart backing metadata replicas; do
	sectors=$(($2 * 2048))
	[ $name != replicas ] || sectors=$((4 * sectors))
	target="delay 1:$minor 0 $1"
	[ $1 != 0 ] || target="linear 1:$minor 0"
	dmsetup create $name --noudevsync --table "0 $sectors $target"
	minor=$((minor + 1))
done
dmsetup mknodes
mkfs.ext4 -q -m 0 -b 4096 -E nodiscard,assume_storage_prezeroed=1 /dev/mapper/replicas
mkdir -p ` + testbed.DiskDir + `
mount /dev/mapper/replicas ` + testbed.DiskDir + `
rmdir ` + testbed.DiskDir + `/lost+found`

	// startDRBD has DRBD's default settings, without encryption.
	startDRBD = `set -e
cat >/etc/drbd.conf <<END
global { usage-count no; }
resource guest {
	net { protocol C; }
	device /dev/drbd0;
	disk /dev/mapper/backing;
	meta-disk /dev/mapper/metadata;
	on h1 { address 10.77.0.1:7789; }
	on h2 { address 10.77.0.2:7789; }
}
END
mkdir -p /run/lock
mknod /dev/drbd0 b 147 0
drbdadm create-md --force guest
drbdadm up guest`

	// promoteDRBD skips the first copy, because both devices are still empty.
	promoteDRBD = `set -e
timeout 120 drbdadm wait-connect guest
drbdadm new-current-uuid --clear-bitmap guest
drbdadm primary guest`

	drbdIsHealthy = "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C"
)

func drbdPart(name, how string, delayMilliseconds int) diskPart {
	p := diskPart{
		name: name, how: how, rounds: 3, storage: diskStorage{ownKernels: true},
		prepare: func(ctx context.Context, l *diskLab, variants []diskVariant) error {
			return l.prepareDRBD(ctx, variants, delayMilliseconds)
		},
	}
	for _, load := range diskLoads {
		if load.Disk != fullDisk {
			continue
		}
		p.rows = append(p.rows, diskRow{
			name: load.name, how: load.how, variants: []diskVariant{diskUnprotected, diskDRBD, diskRestart},
			goals: []diskGoal{
				{metric: throughput, variant: diskRestart, peer: diskDRBD},
				{metric: throughput, variant: diskRestart.inRelease(), peer: diskDRBD},
			},
			guarded: []metric{throughput},
			measure: func(ctx context.Context, l *diskLab, v diskVariant) (sample, error) {
				return l.guests[v.name+"load"].turnBesideDRBD(ctx, load)
			},
		})
	}
	return p
}

// prepareDRBD gives each variant a guest on a block device that is full of data.
func (l *diskLab) prepareDRBD(ctx context.Context, variants []diskVariant, delayMilliseconds int) error {
	for _, host := range []string{diskPrimary, diskBackup} {
		if _, err := l.Run(ctx, host, drbdDevices, strconv.Itoa(delayMilliseconds), strconv.Itoa(drbdDiskMiB)); err != nil {
			return err
		}
		if _, err := l.Run(ctx, host, startDRBD); err != nil {
			return err
		}
	}
	if _, err := l.Run(ctx, diskPrimary, promoteDRBD); err != nil {
		return err
	}

	fill := diskload.Load{Span: drbdDiskMiB * mib, Size: mib, Depth: 4, Sequential: true, Requests: drbdDiskMiB}
	for _, v := range variants {
		g := l.newGuest(v, "load")
		g.disks = []string{"/dev/mapper/" + cmp.Or(string(v.mode), v.name)}
		if v == diskDRBD {
			g.disks[0], g.backup = "/dev/drbd0", diskBackup
		}
		if err := g.start(ctx, diskload.UsedMiB); err != nil {
			return err
		}
		if _, err := g.client.Run(ctx, fill); err != nil {
			return err
		}
		if err := g.protect(ctx); err != nil {
			return err
		}
		if err := g.compareChecksums(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (g *diskGuest) turnBesideDRBD(ctx context.Context, row diskLoad) (sample, error) {
	result, err := g.client.Run(ctx, loadDevices{size: drbdDiskMiB * mib}.place(g, row))
	if err != nil {
		return nil, err
	}
	if g.variant == diskDRBD {
		if state, err := g.Run(ctx, diskPrimary, "cat /proc/drbd"); err != nil || !strings.Contains(state, drbdIsHealthy) {
			return nil, errors.Join(err, fmt.Errorf("DRBD is not replicating: %s", state))
		}
	}
	lost, err := g.regainReplica(ctx)
	if err != nil {
		return nil, err
	}
	return loadSample(result, g.variant), errors.Join(lost, g.compareChecksums(ctx))
}

// compareChecksums is like compare for hosts whose files this process cannot reach. Reading with O_DIRECT also flushes
// the copy, which is then removed from the page cache.
func (g *diskGuest) compareChecksums(ctx context.Context) error {
	if g.backup == "" {
		return nil
	}
	replica := fmt.Sprintf("%s/%s.*/*/vda.raw", testbed.DiskDir, g.name)
	if g.variant == diskDRBD {
		replica = "/dev/mapper/backing"
	}
	const checksum = `set -e -o pipefail
file=$(ls -t $1 | sed -n 1p)
dd if=$file bs=4M iflag=direct status=none | md5sum
dd if=$file iflag=nocache count=0 status=none`
	own, err := g.Run(ctx, diskPrimary, checksum, g.disks[0])
	if err != nil {
		return err
	}
	other, err := g.Run(ctx, g.backup, checksum, replica)
	if err == nil && own != other {
		err = fmt.Errorf("%w: the checksums are %q and %q", errWrongData, own, other)
	}
	return err
}
