package standby

import (
	"context"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// The lowest CPU priorities: a thread's nice value, and a cgroup's shares as libvirt accepts them.
const lowestNice, lowestShares = 19, 2

// lowerPriority lets a rehearsal use only the CPU time that guests and their checkpoints leave. The shares count if
// libvirt has put QEMU into a cgroup with the CPU controller, and the nice value counts otherwise. The rehearsal also
// works without either.
func (r *Rehearsal) lowerPriority(ctx context.Context) {
	threads, _ := os.ReadDir(virt.ProcPath(r.PID, "task")) // Later threads inherit the value.
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, lowestNice)
		}
	}
	err := r.host.WithDomain(ctx, r.Name, "lower the priority of", func(d *libvirt.Domain) error {
		shares := &libvirt.DomainSchedulerParameters{CpuSharesSet: true, CpuShares: lowestShares}
		return d.SetSchedulerParametersFlags(shares, libvirt.DOMAIN_AFFECT_LIVE)
	})
	if err != nil {
		r.host.Log.Debug("could not lower the CPU shares of a rehearsal", "err", err)
	}
}
