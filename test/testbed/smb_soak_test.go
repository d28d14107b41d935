//go:build soak

package testbed

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/internal/runnotes"
)

// fileServer flushes each write. It drops its page cache for each new client, which therefore reads from the disk.
const fileServer = `mkdir -m 777 /share /run/samba
cat > /tmp/smb.conf <<END
[global]
map to guest = bad user
load printers = no
smb2 max write = 65536
dos charset = ASCII
[share]
path = /share
guest ok = yes
read only = no
sync always = yes
root preexec = sysctl -w vm.drop_caches=1
END
smbd --foreground --no-process-group --debug-stdout -s /tmp/smb.conf`

const smbclient = "smbclient -E -N -t 120 //" + guestAddr + "/share -c "

// TestSMBUploadSurvivesPowerFailure cuts the power in the middle of a file. smbclient never reconnects, so its session
// and its open file must survive.
func TestSMBUploadSurvivesPowerFailure(t *testing.T) {
	runnotes.Addf("load: one upload over SMB")
	b := startAppliance(t, patientHosts, fileServer)
	awaitOn(t, b, "client", smbclient+"ls")
	tell(t, b, "h1", "protect", "g1")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	content := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // It cannot fail.

	// smbclient reads ahead by iosize, so most of what it has read is acknowledged, and the rest is on its way.
	upload := b.Host("client").Command(ctx, "sh", "-c", "exec "+smbclient+"'iosize 262144; put - file'")
	upload.Stderr = testLog{t}
	file, err := upload.StdinPipe()
	must(t, err)
	must(t, upload.Start())
	finish := sync.OnceValue(func() error { return errors.Join(file.Close(), upload.Wait()) })
	t.Cleanup(func() { _ = finish() })

	_, err = file.Write(content[:len(content)/2])
	must(t, err)
	failAppliance(t, b)
	_, err = file.Write(content[len(content)/2:])
	must(t, errors.Join(err, finish()))

	got, err := b.Output(ctx, "client", smbclient+"'get file /tmp/file' >&2; sha256sum /tmp/file")
	must(t, err)
	if want := fmt.Sprintf("%x", sha256.Sum256(content)); !strings.HasPrefix(got, want) {
		t.Errorf("got a file with the checksum %s, want %s", got, want)
	}
}
