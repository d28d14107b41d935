package load

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Port is the guest's port for Serve.
const Port = "7099"

// A connection starts with a line that contains a task and a number. The task runs until the connection is closed.
const (
	taskSpin    = "spin"    // The number is that of the busy loops.
	taskWrite   = "write"   // The number is that of the concurrent writes.
	taskBuffers = "buffers" // The number is passed to LimitBuffers.
	taskSend    = "send"
	taskReceive = "receive"
)

// taskLimit ends a task whose client has disappeared.
const taskLimit = 5 * time.Minute

// Serve runs the tasks of a Client in the guest. It replaces SSH, because a login keeps an emulated guest busy for
// seconds.
func Serve(listener net.Listener) error {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			conn.SetDeadline(time.Now().Add(taskLimit))
			fmt.Fprintln(conn, runTask(conn))
		}()
	}
}

// runTask returns the reason why the task has ended.
func runTask(conn net.Conn) error {
	var task string
	var n int
	if _, err := fmt.Fscanln(conn, &task, &n); err != nil {
		return err
	}
	switch task {
	case taskSpin:
		return repeat(conn, n, spin)
	case taskWrite:
		return writeBlocks(conn, n)
	case taskBuffers:
		if err := LimitBuffers(n); err != nil {
			return err
		}
		return repeat(conn, 0, nil)
	case taskSend:
		return stream(conn, net.Conn.Write)
	case taskReceive:
		return stream(conn, net.Conn.Read)
	}
	return fmt.Errorf("unknown task %q", task)
}

// repeat runs a step over and over in several workers. It responds to each byte with the number of completed steps.
func repeat(conn net.Conn, workers int, step func(worker int) error) error {
	ctx, stop := context.WithCancelCause(context.Background())
	var steps atomic.Int64
	var running sync.WaitGroup
	defer running.Wait()
	defer stop(nil)
	for worker := range workers {
		running.Go(func() {
			for ; ctx.Err() == nil; steps.Add(1) {
				if err := step(worker); err != nil {
					stop(err)
				}
			}
		})
	}
	for {
		_, err := conn.Read(make([]byte, 1))
		if err = cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		fmt.Fprintln(conn, steps.Load())
	}
}

// spin computes without touching memory.
func spin(int) error {
	source := rand.NewPCG(1, 2)
	for range 10_000 {
		source.Uint64()
	}
	return nil
}

func writeBlocks(conn net.Conn, writers int) error {
	const block, fileSize = 4 << 10, 64 << 20
	f, err := os.OpenFile("/root/noise", os.O_RDWR|os.O_CREATE|unix.O_DIRECT, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	// O_DIRECT needs aligned memory.
	data, err := unix.Mmap(-1, 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	if err != nil {
		return err
	}
	defer unix.Munmap(data)
	randomize(data[:writers*block])
	// The file is filled first, or else earlier measurements would allocate more blocks than later ones.
	size, err := f.Seek(0, unix.SEEK_END)
	for ; size < fileSize && err == nil; size += int64(len(data)) {
		_, err = f.Write(data)
	}
	if err != nil {
		return err
	}
	return repeat(conn, writers, func(writer int) error {
		_, err := f.WriteAt(data[writer*block:][:block], rand.Int64N(fileSize/block)*block)
		return err
	})
}

// stream reads or writes until the connection fails. The data does not compress, and its odd period keeps a buffer in
// the guest from receiving the same content twice, which delta encoding would exploit.
func stream(conn net.Conn, move func(net.Conn, []byte) (int, error)) error {
	data := make([]byte, 128<<10)
	randomize(data)
	for {
		if _, err := move(conn, data[1:]); err != nil {
			return err
		}
	}
}

func randomize(data []byte) {
	for at := 0; at < len(data); at += 8 {
		binary.LittleEndian.PutUint64(data[at:], rand.Uint64())
	}
}

// LimitBuffers sets the largest TCP buffers of new connections in the calling thread's network namespace. Zero selects
// the defaults of Linux 6.12.
func LimitBuffers(bytes int) error {
	return errors.Join(
		os.WriteFile("/proc/sys/net/ipv4/tcp_wmem", fmt.Append(nil, 4096, 16384, cmp.Or(bytes, 4<<20)), 0),
		os.WriteFile("/proc/sys/net/ipv4/tcp_rmem", fmt.Append(nil, 4096, 131072, cmp.Or(bytes, 6<<20)), 0))
}
