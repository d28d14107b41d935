package mirror

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/check"
)

func TestBareQEMUHasNoMachine(t *testing.T) {
	emulator := filepath.Join(t.TempDir(), "qemu")
	check.Must(t, os.WriteFile(emulator, []byte("#!/bin/sh\necho \"$*\" >&2\nexit 1\n"), 0o700))
	if _, _, err := StartBare(t.Context(), nil, time.Minute, emulator); err == nil || !strings.Contains(err.Error(), "-machine none") {
		t.Errorf("got %v, want what a QEMU without a machine has printed", err)
	}
}

// bareScript is a QEMU that accepts every command, and creates a file with its process ID.
const bareScript = `#!/bin/sh
echo $$ >"$0.pid"
echo '{"QMP":{}}' >&3
while read -r line <&3; do
	id=${line##*'"id":'}
	echo '{"return":{},"id":'"${id%%[!0-9]*}}" >&3
done
`

func TestBareQEMURunsUntilItIsStopped(t *testing.T) {
	emulator := filepath.Join(t.TempDir(), "qemu")
	if _, _, err := StartBare(t.Context(), nil, time.Minute, emulator); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want a missing emulator", err)
	}

	check.Must(t, os.WriteFile(emulator, []byte(bareScript), 0o700))
	monitor, stop, err := StartBare(t.Context(), nil, time.Minute, emulator)
	check.Must(t, err)
	check.Must(t, monitor.Execute(t.Context(), "query-status", nil, nil))
	pid, err := os.ReadFile(emulator + ".pid")
	check.Must(t, err)

	stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	check.Must(t, wait.Until(ctx, time.Millisecond, func() bool {
		_, err := os.Stat("/proc/" + strings.TrimSpace(string(pid)))
		return err != nil
	}))
}
