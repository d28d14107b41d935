package virsh

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

// install replaces path with a program that runs until its input ends, as an upgrade of virsh would.
func install(t *testing.T, path string) {
	t.Helper()
	// A copy by this process could still be open for writing in a child that another test has forked.
	check.Must(t, exec.CommandContext(t.Context(), "install", "/bin/cat", path+".new").Run())
	check.Must(t, os.Rename(path+".new", path))
}

// observe runs the program as a user until the watch has noticed one run, and returns that after its end.
func observe(t *testing.T, w *Watch, program string, uid uint32) command {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		guest := "guest" + strconv.FormatInt(time.Now().UnixNano(), 10)
		cmd := exec.CommandContext(t.Context(), program, "suspend", guest, "-")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid}}
		input, err := cmd.StdinPipe()
		check.Must(t, err)
		check.Must(t, cmd.Start())
		var found command
		noticed := wait.Within(t.Context(), loopInterval, pollInterval, func() bool {
			commands := w.commands()
			i := slices.IndexFunc(commands, func(c command) bool { return slices.Equal(c.domains, []string{guest}) })
			if i >= 0 {
				found = commands[i]
			}
			return i >= 0
		})
		ran := noticed && found.runs()
		check.Must(t, input.Close())
		_ = cmd.Wait() // Its files do not exist.
		if noticed {
			if !ran || found.runs() {
				t.Errorf("the command counts as running: %v before its end, %v after it", ran, found.runs())
			}
			return found
		}
	}
	t.Fatal("the watch has noticed no command")
	return command{}
}

func TestWatchNoticesCommandsAfterAnUpgrade(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755)))
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	program := filepath.Join(dir, "virsh")
	install(t, program)

	var w Watch
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx, Programs()) }()
	if c := observe(t, &w, program, 0); !c.urgent || c.began.IsZero() {
		t.Errorf("root's suspend is recorded as %+v", c)
	}
	install(t, program)
	if observe(t, &w, program, 65534).urgent {
		t.Error("any user can delay checkpoints without a budget")
	}
	cancel()
	check.Must(t, check.Receive(t, ended, "the end of the watch"))
}

func TestEventsOfOtherNamespacesAreIgnored(t *testing.T) {
	var events []byte
	for _, pid := range []int32{0, 42} {
		fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		check.Must(t, err)
		events, err = binary.Append(events, binary.NativeEndian, []unix.FanotifyEventMetadata{
			{Fd: int32(fd), Pid: pid}, {Fd: unix.FAN_NOFD, Pid: 7},
		})
		check.Must(t, err)
	}
	if started := decode(events); len(started) != 1 || started[42] == nil {
		t.Errorf("got %v, want only process 42", started)
	}
}

func TestProgramsFollowThePath(t *testing.T) {
	t.Setenv("PATH", "/opt/bin")
	if got, want := Programs(), []string{"/opt/bin/virsh", "/usr/bin/virsh"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
