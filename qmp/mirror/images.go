package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/qmp"
)

// Image is a file with a disk that no guest has now.
type Image struct {
	Name, Path, Format string
	Device             bool // Path is a block device
}

// file returns the options of the node below the image's format.
func (i Image) file() map[string]any {
	if i.Device {
		return map[string]any{"driver": "host_device", "filename": i.Path}
	}
	return map[string]any{"driver": "file", "filename": i.Path}
}

// ReadImages starts a QEMU that serves images to read, and has no guest. It runs as user, unless that is nil. There
// is a connection for each image, whose export has its Name. The QEMU ends with ctx, with hamgr, or after stop. It has
// to have the images open within limit.
func ReadImages(
	ctx context.Context, user *syscall.Credential, limit time.Duration, emulator string, images []Image,
) (conns []net.Conn, stop func(), err error) {
	args := bareArguments(emulator)
	var disks []Disk
	for i, image := range images {
		node := fmt.Sprint("disk", i)
		option, err := json.Marshal(map[string]any{"node-name": node, "driver": image.Format, "read-only": true, "file": image.file()})
		if err != nil {
			return nil, nil, err
		}
		args, disks = append(args, "-blockdev", string(option)), append(disks, Disk{Name: image.Name, Node: node})
	}

	q, err := qmp.StartProcessAs(ctx, user, args)
	if err != nil {
		return nil, nil, err
	}
	stop = func() {
		closeAll(conns)
		go q.Stop() // one that waits for a disk may not end for long
	}

	opening, cancel := context.WithTimeout(q.Ctx, limit)
	defer cancel()
	monitor, err := qmp.NewSocket(opening, q.Monitor)
	if err == nil {
		conns, err = serve(opening, qmp.New(monitor), disks, nil)
	}
	if err != nil {
		err = explain(ctx, q, err)
		stop()
		return nil, nil, fmt.Errorf("open %s with QEMU: %w", images[0].Path, err)
	}
	return conns, stop, nil
}

func bareArguments(emulator string) []string {
	return []string{emulator, "-machine", "none", "-nodefaults", "-no-user-config", "-display", "none"}
}

// StartBare is ReadImages for a caller that opens the images itself, through the monitor.
func StartBare(
	ctx context.Context, user *syscall.Credential, limit time.Duration, emulator string,
) (monitor *qmp.Client, stop func(), err error) {
	q, err := qmp.StartProcessAs(ctx, user, bareArguments(emulator))
	if err != nil {
		return nil, nil, err
	}
	stop = func() { go q.Stop() } // A QEMU that waits for a disk may not end for long.

	opening, cancel := context.WithTimeout(q.Ctx, limit)
	defer cancel()
	socket, err := qmp.NewSocket(opening, q.Monitor)
	if err != nil {
		defer stop()
		return nil, nil, fmt.Errorf("start a QEMU to read images: %w", explain(ctx, q, err))
	}
	return qmp.New(socket), stop, nil
}

// OpenAndClose has a QEMU without a guest open a qcow2 image for writing, which repairs it if it was not closed. Its backing
// files are not opened. limit applies only to QEMU's start.
func OpenAndClose(ctx context.Context, user *syscall.Credential, limit time.Duration, emulator string, image Image) error {
	monitor, stop, err := StartBare(ctx, user, limit, emulator)
	if err != nil {
		return err
	}
	defer stop()
	options := map[string]any{"node-name": "image", "driver": image.Format, "backing": nil, "file": image.file()}
	if err := monitor.Execute(ctx, "blockdev-add", options, nil); err != nil {
		return err
	}
	return monitor.Execute(ctx, "blockdev-del", map[string]any{"node-name": "image"}, nil)
}

// explain replaces the error of a lost monitor connection with the reason that QEMU printed before it exited.
func explain(ctx context.Context, q *qmp.Process, err error) error {
	select {
	case <-q.Ctx.Done(): // unless ctx has ended, QEMU has exited and its output is complete
	case <-time.After(stopTimeout):
		return err
	}
	if ctx.Err() != nil {
		return err
	}
	return errors.New(q.Says(context.Cause(q.Ctx)))
}
