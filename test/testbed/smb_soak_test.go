//go:build soak

package testbed

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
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
root preexec = sync && echo 1 > /proc/sys/vm/drop_caches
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
	content := make([]byte, 20<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content) // It cannot fail.
	last := len(content) - 1<<20
	end, sendEnd := io.Pipe() // It keeps the file open on any machine, however fast.
	defer sendEnd.Close()
	upload := b.Host("client").Command(ctx, "sh", "-c", "exec "+smbclient+"'put - file'")
	upload.Stdin = io.MultiReader(bytes.NewReader(content[:last]), end, bytes.NewReader(content[last:]))
	uploaded := make(chan error, 1)
	go func() {
		text, err := upload.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("upload the file: %w: %s", err, text)
		}
		uploaded <- err
	}()

	// The server has acknowledged at least 10 MB.
	awaitOn(t, b, "client", "ss -ti dport = 445 | grep -Eq 'bytes_acked:[0-9]{8}'")
	failAppliance(t, b)
	must(t, sendEnd.Close())
	must(t, check.Within(t, 10*time.Minute, uploaded, "the end of the upload"))

	got, err := b.Output(ctx, "client", smbclient+"'get file /tmp/file' >&2; sha256sum /tmp/file")
	must(t, err)
	if want := fmt.Sprintf("%x", sha256.Sum256(content)); !strings.HasPrefix(got, want) {
		t.Errorf("got a file with the checksum %s, want %s", got, want)
	}
}
