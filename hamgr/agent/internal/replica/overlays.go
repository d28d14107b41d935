package replica

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/storage/wire"
)

// rehearsalDir is the subdirectory of DiskDir and of MemoryDir that holds the files of a rehearsal.
const rehearsalDir = "rehearsal"

// overlays are the disks of a rehearsal: empty qcow2 images, backed by a snapshot of the replica that QEMU reads over
// NBD.
type overlays struct {
	ctx      context.Context // ends with close
	stop     context.CancelFunc
	node     *node.Node
	dir      string
	socket   string
	listener net.Listener

	snapshot *snapshot // snapshot.reading also guards err
	err      error     // the first failed read
}

// newOverlays creates the images and starts the NBD server. The disks read as zeroes until over is called. That is
// safe, because a QEMU that waits for its state only reads them to guess their geometry. The caller must close the
// result even after an error.
func newOverlays(ctx context.Context, n *node.Node, h wire.Hello) (o *overlays, err error) {
	o = &overlays{node: n, dir: filepath.Join(n.DiskDir, rehearsalDir), snapshot: newSnapshot(h)}
	o.ctx, o.stop = context.WithCancel(context.WithoutCancel(ctx))
	// Only root can enter the directory until serve has set the mode of its socket.
	if err := errors.Join(os.RemoveAll(o.dir), os.MkdirAll(n.DiskDir, 0o711), os.Mkdir(o.dir, 0o700)); err != nil {
		return o, err
	}
	var exports []nbd.Export
	for i, d := range h.Disks {
		if image.IsFirmwareTarget(d.Target) {
			continue
		}
		exports = append(exports, nbd.Export{
			Name: d.Target, Size: d.Size, Data: snapshotDisk{o, i}, Block: storage.Block,
		})
		if err := o.write(d.Target, func(f *os.File) error { return emptyImage(f, d.Size) }); err != nil {
			return o, err
		}
	}
	return o, o.serve(exports)
}

func emptyImage(f *os.File, size uint64) error {
	w, err := qcow2.NewWriter(f, size, "")
	if err != nil {
		return err
	}
	return w.Close()
}

func (o *overlays) write(name string, fill func(*os.File) error) error {
	f, err := os.OpenFile(filepath.Join(o.dir, name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(fill(f), f.Close())
}

// serve starts the NBD server. Its socket is beside the images, where SELinux and AppArmor let QEMU connect.
func (o *overlays) serve(exports []nbd.Export) (err error) {
	o.socket = filepath.Join(o.dir, "nbd")
	if o.listener, err = net.Listen("unix", o.socket); err != nil {
		return err
	}
	if err := os.Chmod(o.socket, 0o600); err != nil {
		return err
	}
	go serveEach(o.ctx, o.listener, func(conn net.Conn) { _ = nbd.ServeExports(conn, exports) }) // o.err has read errors.
	return os.Chmod(o.dir, 0o711)                                                                // QEMU's user must be able to traverse it.
}

// over makes a snapshot of disks the backing data of the overlays. It shows the commit at which begin is called. Commits
// and failovers may wait for begin, which therefore does no I/O.
func (o *overlays) over(disks *storage.Disks) (begin func() error, err error) {
	if len(o.snapshot.hello.Disks) == 0 {
		return func() error { return nil }, nil
	}
	s, err := disks.PrepareSnapshot()
	o.snapshot.reading.Lock()
	defer o.snapshot.reading.Unlock()
	o.snapshot.Snapshot = s
	return s.Begin, err
}

// copyBeside copies the UEFI variables and the TPM state from the snapshot, for a rehearsal that boots the guest.
func (o *overlays) copyBeside() error {
	for i, d := range o.snapshot.hello.Disks {
		if !image.IsFirmwareTarget(d.Target) {
			continue
		}
		err := o.write(d.Target, func(f *os.File) error {
			_, err := io.Copy(f, io.NewSectionReader(snapshotDisk{o, i}, 0, int64(d.Size)))
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *overlays) spec() standby.RehearsalSpec {
	h := o.snapshot.hello
	spec := standby.Spec{
		XML: h.DomainXML, QEMUVersion: h.QEMUVersion, Disks: map[string]image.Image{}, Beside: map[string]string{},
	}
	for _, d := range h.Disks {
		if path := filepath.Join(o.dir, d.Target); image.IsFirmwareTarget(d.Target) {
			spec.Beside[d.Target] = path
		} else {
			spec.Disks[d.Target] = image.Image{Path: path, Format: "qcow2"}
		}
	}
	return standby.RehearsalSpec{Spec: spec, Boot: h.Boot, Socket: o.socket, Dir: o.dir}
}

// failure returns the first error in reading the snapshot. A rehearsal that fails for this reason does not show that
// the replica is bad.
func (o *overlays) failure() error {
	o.snapshot.reading.Lock()
	defer o.snapshot.reading.Unlock()
	return o.err
}

func (o *overlays) close() {
	if o.listener != nil {
		o.listener.Close()
	}
	o.stop()
	o.snapshot.close()
	removeRehearsal(o.node)
}

// removeRehearsal removes the files of a rehearsal, including one during which an earlier process was killed.
func removeRehearsal(n *node.Node) {
	for _, dir := range []string{n.DiskDir, n.MemoryDir} {
		if dir != "" {
			_ = os.RemoveAll(filepath.Join(dir, rehearsalDir))
		}
	}
}

// snapshotDisk is one disk of the snapshot.
type snapshotDisk struct {
	*overlays
	disk int
}

func (d snapshotDisk) ReadAt(p []byte, at int64) (n int, err error) {
	s := d.snapshot
	s.reading.Lock()
	defer s.reading.Unlock()
	if s.Snapshot == nil {
		clear(p)
		return len(p), nil
	}
	under, err := s.backing(d.ctx, d.node.Libvirt, d.disk)
	var buf [storage.Block]byte
	for n < len(p) && err == nil {
		var block []byte
		next := uint64(at) + uint64(n)
		block, err = s.Read(&buf, d.disk, next/storage.Block, under)
		if err != nil {
			break
		}
		if next%storage.Block >= uint64(len(block)) {
			return n, io.EOF
		}
		n += copy(p[n:], block[next%storage.Block:])
	}
	d.err = cmp.Or(d.err, err)
	return n, err
}
