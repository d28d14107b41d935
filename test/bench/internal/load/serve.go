package load

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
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
	taskQuery   = "query"

	// The number is a UDP port.
	taskEcho     = "echo"
	taskAnnounce = "announce"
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
	case taskQuery:
		return queryDatabase(conn)
	case taskEcho:
		return answerCall(conn, n, echo)
	case taskAnnounce:
		return answerCall(conn, n, announce)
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
