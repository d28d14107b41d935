package image

import (
	"context"
	"io"
	"io/fs"
	"net"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
)

// openTimeout limits each step of starting the QEMU behind a Reader.
const openTimeout = 10 * time.Second

// Reader reads the contents of an image in any format that QEMU supports. A QEMU without a guest serves the image over
// NBD. Several reads may be in flight at a time.
type Reader struct {
	client      *nbd.Client
	conn        net.Conn
	readTimeout time.Duration
	stopQEMU    func()
}

// Open returns a Reader for each image. The readers share one QEMU, which exits when ctx is done or any of them is
// closed.
func Open(ctx context.Context, h *virt.Host, readTimeout time.Duration, images ...mirror.Image) ([]*Reader, error) {
	lookupCtx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	emulator, err := findEmulator(h, lookupCtx, false)
	if err != nil {
		return nil, err
	}
	user, err := readerOfAll(lookupCtx, h, images)
	if err != nil {
		return nil, err
	}
	for i := range images { // After an error, QEMU reports the cause.
		info, err := statImage(lookupCtx, images[i].Path)
		images[i].Device = err == nil && info.Mode()&fs.ModeDevice != 0
	}
	conns, stop, err := mirror.ReadImages(ctx, user.Credential(), openTimeout, emulator, images)
	if err != nil {
		return nil, err
	}
	stop = sync.OnceFunc(stop)
	var readers []*Reader
	for i, conn := range conns {
		_ = conn.SetDeadline(time.Now().Add(openTimeout))
		client, err := nbd.OpenMapped(conn, images[i].Name, "")
		if err != nil {
			stop()
			return nil, err
		}
		client.GrowHeap()
		readers = append(readers, &Reader{client, conn, readTimeout, stop})
	}
	return readers, nil
}

// Size returns the size of the disk as a guest would see it, in bytes.
func (r *Reader) Size() uint64 { return r.client.Size() }

// ReadAt implements io.ReaderAt for buffers of up to nbd.MaxWrite bytes.
func (r *Reader) ReadAt(b []byte, offset int64) (int, error) {
	var eof error
	if size := int64(r.Size()); offset+int64(len(b)) > size {
		b, eof = b[:max(0, size-offset)], io.EOF
	}
	if len(b) == 0 {
		return 0, io.EOF
	}
	_ = r.conn.SetDeadline(time.Now().Add(r.readTimeout))
	if err := r.client.Read(b, uint64(offset)); err != nil {
		return 0, err
	}
	return len(b), eof
}

// NextData returns a range of bytes at or after offset that may contain data. Everything before it is zero.
func (r *Reader) NextData(offset uint64) (start, end uint64, err error) {
	_ = r.conn.SetDeadline(time.Now().Add(r.readTimeout))
	return r.client.NextData(offset, offset+nbd.SearchAhead)
}

// Close stops the QEMU, and thereby closes all readers from the same call to Open.
func (r *Reader) Close() error {
	r.stopQEMU()
	return nil
}
