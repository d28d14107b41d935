package standby

import (
	"os"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// When memory runs out, the kernel kills the process with the most resident pages. A standby has hardly any, because it
// has not touched its replica, so a running guest would be killed instead.

// killFirst is the oom_score_adj that outweighs any amount of memory.
const killFirst = "1000"

// makeExpendable makes QEMU the first victim of the OOM killer.
func (s *Standby) makeExpendable() {
	score, err := swapScore(s.PID, killFirst)
	if err != nil {
		s.host.Log.Warn("if memory runs out, the kernel may kill a guest before this standby",
			"domain", s.Name, "err", err)
		return
	}
	s.guestScore = score
}

// swapScore sets the oom_score_adj of a process, and returns the previous value.
func swapScore(pid int, score string) ([]byte, error) {
	path := virt.ProcPath(pid, "oom_score_adj")
	previous, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return previous, os.WriteFile(path, []byte(score), 0)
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
