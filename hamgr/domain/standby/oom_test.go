package standby

import (
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

func TestScoreIsRestoredBeforeTheGuestCanRun(t *testing.T) {
	process := exec.CommandContext(t.Context(), "sleep", "600")
	check.Must(t, process.Start())
	t.Cleanup(func() { process.Wait() })
	conn, theirs, err := qmp.SocketPair()
	check.Must(t, err)
	defer theirs.Close()
	s := &Standby{PID: process.Process.Pid, stream: &stream{conn: conn}}
	path := virt.ProcPath(s.PID, "oom_score_adj")
	check.Must(t, os.WriteFile(path, []byte("999"), 0)) // as a hook of libvirt might

	s.makeExpendable()
	waiting, _ := os.ReadFile(path)
	var loading []byte
	s.Activate(t.Context(), func(io.Writer) error {
		loading, _ = os.ReadFile(path)
		return io.EOF
	})
	if string(waiting) != "1000\n" || string(loading) != "999\n" {
		t.Errorf("got the scores %q and %q, want 1000 while waiting and 999 while loading", waiting, loading)
	}
}
