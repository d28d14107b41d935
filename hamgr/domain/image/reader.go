package image

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
)

// openLimit bounds the start of a QEMU that reads images.
const openLimit = 10 * time.Second

// OpenImage is an image in any of QEMU's formats, which a QEMU without a guest reads. It is for one goroutine.
type Reader struct {
	client *nbd.Client
	conn   net.Conn
	limit  time.Duration // of a read
	stop   func()
}

// Open opens images until ctx ends, or one of them is closed. limit bounds each read.
func Open(ctx context.Context, h *virt.Host, limit time.Duration, images ...mirror.Image) (open []*Reader, err error) {
	asking, cancel := context.WithTimeout(ctx, openLimit)
	defer cancel()
	emulator, err := h.Emulator(asking, false)
	if err != nil {
		return nil, err
	}
	conns, stop, err := mirror.ReadImages(ctx, openLimit, emulator, images)
	if err != nil {
		return nil, err
	}
	stop = sync.OnceFunc(stop)
	for i, conn := range conns {
		_ = conn.SetDeadline(time.Now().Add(openLimit))
		client, err := nbd.Open(conn, images[i].Name, "")
		if err != nil {
			stop()
			return nil, err
		}
		open = append(open, &Reader{client, conn, limit, stop})
	}
	return open, nil
}

// Size is the disk's, in bytes.
func (i *Reader) Size() uint64 { return i.client.Size() }

// ReadAt reads up to nbd.MaxWrite bytes. What is beyond the end is io.EOF, as with a file.
func (i *Reader) ReadAt(b []byte, at int64) (n int, err error) {
	if size := int64(i.client.Size()); at+int64(len(b)) > size {
		b, err = b[:max(0, size-at)], io.EOF
	}
	if len(b) == 0 {
		return 0, io.EOF
	}
	_ = i.conn.SetDeadline(time.Now().Add(i.limit))
	if read := i.client.Read(b, uint64(at)); read != nil {
		return 0, read
	}
	return len(b), err
}

// Close ends that QEMU.
func (i *Reader) Close() error {
	i.stop()
	return nil
}
