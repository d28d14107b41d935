package backup

import (
	"errors"
	"io"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
)

func TestFailedOutputDoesNotHideABackupError(t *testing.T) {
	_, closed := io.Pipe()
	_ = closed.Close()
	j := &backupJob{app: &app{App: &command.App{Out: closed, ErrOut: io.Discard}}}

	failure := errors.New("prune failed")
	if got := j.printResult(&backupResult{}, failure); !errors.Is(got, failure) {
		t.Errorf("got %v, want %v", got, failure)
	}
	if got := j.printResult(&backupResult{}, nil); !errors.Is(got, io.ErrClosedPipe) {
		t.Errorf("got %v after a successful backup, want %v", got, io.ErrClosedPipe)
	}
}
