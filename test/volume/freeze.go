package volume

import (
	"bufio"
	"os"
	"os/exec"
	"sync"
	"syscall"
)

// freezeScript thaws the file system when its input ends, or after a time limit. It runs in a process of its own,
// because a test that waits for a frozen file system cannot even be killed.
const freezeScript = `trap '' PIPE; fsfreeze -f /dev/fd/3 && { echo; timeout 180 cat; fsfreeze -u /dev/fd/3; }`

// Freeze flushes the file system, and then blocks every change to it, as a journal on a stalled device does. It lasts
// until thaw is called or the test ends.
func (v *Volume) Freeze(t Test) (thaw func()) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatalf("freeze the volume: %v", err)
		}
	}
	root, err := os.Open(v.dir)
	must(err)
	defer root.Close()
	cmd := exec.Command("sh", "-c", freezeScript)
	cmd.ExtraFiles, cmd.Stderr, cmd.SysProcAttr = []*os.File{root}, os.Stderr, &syscall.SysProcAttr{Setsid: true}
	in, err := cmd.StdinPipe()
	must(err)
	out, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	thaw = sync.OnceFunc(func() {
		in.Close()
		must(cmd.Wait())
	})
	t.Cleanup(thaw)
	_, err = bufio.NewReader(out).ReadByte()
	must(err)
	return thaw
}
