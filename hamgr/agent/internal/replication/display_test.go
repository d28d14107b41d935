package replication

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

// openDisplay returns a function that presses a key, and returns how long the key had to wait.
func (f *fixture) openDisplay(t *testing.T) func() (time.Duration, error) {
	qemu, device := net.Pipe()
	go io.Copy(io.Discard, qemu)
	consoles := &f.link.node.Consoles
	id, err := consoles.Start(t.Context(), "g1", "root", device, false)
	check.Must(t, err)
	return func() (time.Duration, error) {
		began := time.Now()
		_, err := consoles.Exchange(t.Context(), "g1", apiv1.ConsoleRequest{ID: id, Input: []byte("k")})
		return time.Since(began).Truncate(time.Second), err
	}
}

func TestKeysWaitUntilTheGuestRunsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, core.Buffer)
		press := f.openDisplay(t)
		f.serve(gigabit, 0)
		f.source.runs = make(chan struct{})
		check.Must(t, f.epoch())
		time.AfterFunc(time.Second, func() { close(f.source.runs) })
		if took, err := press(); err != nil || took != time.Second {
			t.Errorf("got error %v after %v, want the key to wait for 1s", err, took)
		}
	})
}

func TestKeysPassAfterASessionUnlessTheGuestLeaves(t *testing.T) {
	for failingOver, want := range map[bool]time.Duration{false: 0, true: captureTimeout} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, core.Buffer)
			press := f.openDisplay(t)
			f.Stopping(&protocol.Epoch{Order: f.cluster.policy})
			f.input.close(failingOver)
			if took, err := press(); err != nil || took != want {
				t.Errorf("failing over %v: got error %v after %v, want a wait of %v", failingOver, err, took, want)
			}
		})
	}
}

func TestOnlyTheLastCheckpointOfAMoveDisconnectsViewers(t *testing.T) {
	for mode, disconnects := range map[core.Mode]bool{core.Buffer: true, core.ModeRestart: false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, mode)
			press := f.openDisplay(t)
			f.cluster.policy.Moving = true
			f.Stopping(&protocol.Epoch{Order: f.cluster.policy})
			if took, err := press(); (err != nil) != disconnects || took > 0 {
				t.Errorf("%s mode: got error %v after %v", mode, err, took)
			}
		})
	}
}

func TestHangNamesAFullFileSystemOfTheTPM(t *testing.T) {
	// procfs has no free blocks.
	for file, named := range map[string]bool{"/proc/version": true, os.TempDir(): false, "": false} {
		err := explainHang(file)
		if !errors.Is(err, protocol.ErrHung) || strings.Contains(err.Error(), "is full") != named {
			t.Errorf("got %q for the TPM file %q", err, file)
		}
	}
}
