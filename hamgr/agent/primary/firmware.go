package primary

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	domainimage "github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/storage/wire"
)

// backupTakesFirmware returns an error if the backup is too old to restore the guest's NVRAM and TPM state.
func (s *session) backupTakesFirmware() error {
	if s.accepted.Beside || !slices.ContainsFunc(s.volumes, func(d domainimage.Disk) bool { return domainimage.IsFirmwareTarget(d.Target) }) {
		return nil
	}
	return fmt.Errorf("hamgr on %s is too old to replicate UEFI variables and TPM state; upgrade it", s.initial.Backup)
}

// tpm sends the state of the guest's emulated TPM to the backup. swtpm replaces its file before it answers the guest's command. So a
// look at the end of an epoch, after the output's end, finds every state that the guest has acknowledged.
type tpm struct {
	path    string // empty: the guest has none
	disk    int    // its place among the session's disks
	version uint64
	sent    *os.File // the last version. It is open, as a newer one could have its inode otherwise
}

// begin is for a new session. The disk of a TPM is the last one.
func (t *tpm) begin(disks []domainimage.Disk) {
	t.end()
	if last := len(disks) - 1; last >= 0 && disks[last].Target == domainimage.TPMTarget {
		t.path, t.disk = disks[last].Image.Path, last
	}
}

func (t *tpm) end() {
	if t.sent != nil {
		t.sent.Close()
	}
	*t = tpm{}
}

// send gives put what is new: nothing if the file is the one that was sent.
func (t *tpm) send(put func(wire.DiskWrite) error) error {
	if t.path == "" {
		return nil
	}
	f, err := os.Open(t.path)
	if errors.Is(err, fs.ErrNotExist) && t.sent != nil { // libvirt removes it with a guest that it does not keep
		return nil
	}
	if err != nil {
		return fmt.Errorf("send the guest's TPM state: %w", err)
	}
	if t.sent != nil {
		now, err := f.Stat()
		last, e := t.sent.Stat()
		if errors.Join(err, e) == nil && os.SameFile(now, last) {
			return f.Close()
		}
		t.sent.Close()
	}
	t.sent = f
	data, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	t.version++
	list, err := wire.FileWrites(t.disk, t.version, data)
	for _, w := range list {
		if err == nil {
			err = put(w)
		}
	}
	return err
}
