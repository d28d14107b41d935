package nbd

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/test/check"
)

// TestRealMirrorOfASmallDisk copies a disk that is so small that QEMU first reads the target, to see whether it can
// skip the zeroes.
func TestRealMirrorOfASmallDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	const size = 128 << 10
	source := filepath.Join(t.TempDir(), "source")
	check.Must(t, os.WriteFile(source, nil, 0o600))
	check.Must(t, os.Truncate(source, size))
	ctx, qemu := startQEMU(t, source)
	target := &disk{b: bytes.Repeat([]byte{7}, size)}
	check.Must(t, mirror.Start(ctx, qemu, mirror.Disk{Name: "vda", Node: "vda"}, func(conn *net.UnixConn) {
		go func() {
			defer conn.Close()
			_ = Serve(conn, size, target) // It ends when QEMU is killed.
		}()
	}))
	check.Until(t, "the job is in sync", func() bool {
		p, err := mirror.Query(ctx, qemu)
		check.Must(t, err)
		if p.Jobs == 0 {
			t.Fatal("the job has failed")
		}
		return p.Synced
	})
	target.mu.Lock()
	defer target.mu.Unlock()
	if !bytes.Equal(target.b, make([]byte, size)) {
		t.Error("the target has not received the zeroes of the source")
	}
}

func TestReadOfTheWholeDiskIsNotZero(t *testing.T) {
	const size = 4096
	_, client, _ := serve(t, &disk{b: make([]byte, size)})
	send(t, client, command(cmdRead, 1, 0, size))
	if reply := read(t, client, 16+size); be.Uint32(reply[4:]) != 0 || bytes.Contains(reply[16:], []byte{0}) {
		t.Errorf("got the reply %x..., want success and no zeroes", reply[:20])
	}
}

func TestUnexpectedRequestEndsTheMirror(t *testing.T) {
	const small, large = 4096, MaxWrite + 512
	for name, c := range map[string]struct {
		size    int
		request []byte
	}{
		"a read of a part":       {small, command(cmdRead, 1, 0, 512)},
		"a read beyond the end":  {small, command(cmdRead, 1, 512, small)},
		"a read of a large disk": {large, command(cmdRead, 1, 0, large)},
		"an unknown command":     {small, command(99, 1, 0, 512)},
	} {
		_, client, ended := serve(t, &disk{b: make([]byte, c.size)})
		send(t, client, c.request)
		if err := check.Receive(t, ended, "the server ends after "+name); err == nil {
			t.Errorf("got no error after %s, want one", name)
		}
	}
}
