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

// When memory runs out, the kernel kills the process with the most resident pages. A standby has hardly any, because it
// has not touched its replica, so a running guest would be killed instead.

// killFirst is the oom_score_adj that outweighs any amount of memory.
const killFirst = "1000"

// makeExpendable makes QEMU the first victim of the OOM killer.
func (s *Standby) makeExpendable() {
	path := virt.ProcPath(s.PID, "oom_score_adj")
	score, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, []byte(killFirst), 0)
	}
	if err != nil {
		s.host.Log.Warn("if memory runs out, the kernel may kill a guest before this standby",
			"domain", s.Name, "err", err)
		return
	}
	s.guestScore = score
}

// MakeEssential gives QEMU back the OOM score that libvirt started it with. Activate and Continue call it before the
// guest can run, so no guest is left with a standby's score if the daemon dies.
func (s *Standby) MakeEssential() {
	if s.guestScore == nil {
		return
	}
	if err := os.WriteFile(virt.ProcPath(s.PID, "oom_score_adj"), s.guestScore, 0); err != nil {
		s.host.Log.Warn("if memory runs out, the kernel may kill this guest first", "domain", s.Name, "err", err)
		return
	}
	s.guestScore = nil
}
