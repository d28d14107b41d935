// Package qmp talks to QEMU's monitor (QEMU Machine Protocol; docs/interop/qmp-spec.rst
// and qapi/*.json in QEMU's sources).
//
// A Client gives deadlines and typed results to anything that implements go-qemu's
// qmp.Monitor. Two such monitors are here: Passthrough, over somebody else's connection
// (libvirt's qemu-monitor-command), and Socket, on a monitor's own unix socket.
// Package qmptest has a fake for each.
package qmp

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	goqemu "github.com/digitalocean/go-qemu/qmp"
	"github.com/digitalocean/go-qemu/qmp/raw"
)

// FileRunner is a monitor that can hand open files to QEMU with a command (SCM_RIGHTS).
type FileRunner interface {
	RunWithFile(command []byte, f *os.File) ([]byte, error)
}

// ContextRunner is a monitor that gives a command up when its context ends, so that no
// goroutine is left behind. files go to QEMU with the command.
type ContextRunner interface {
	RunContext(ctx context.Context, command []byte, files ...*os.File) ([]byte, error)
}

// CommandError is QEMU's refusal of a command.
type CommandError struct {
	Command string // what was asked
	Class   string // QEMU's error class, such as GenericError
	Desc    string // QEMU's own words
}

func (e *CommandError) Error() string { return fmt.Sprintf("QEMU refused %s: %s", e.Command, e.Desc) }

// ErrUnknownCommand matches the CommandError for a command that QEMU lacks, or rejects because it is deprecated.
var ErrUnknownCommand = errors.New("QEMU does not know the command")

// Is reports whether target is ErrUnknownCommand, and describes e.
func (e *CommandError) Is(target error) bool {
	return target == ErrUnknownCommand && e.Class == "CommandNotFound"
}

// UnlessRefused returns err, unless QEMU knows the command and has refused it. It is for commands that may have nothing
// left to do.
func UnlessRefused(err error) error {
	if _, refused := errors.AsType[*CommandError](err); refused && !errors.Is(err, ErrUnknownCommand) {
		return nil
	}
	return err
}

// Client runs commands on a monitor, with deadlines. It is as safe for concurrent use as
// its monitor; both monitors of this package are.
type Client struct {
	mon   goqemu.Monitor
	watch *func() (done func()) // may be nil; a pointer keeps Client comparable
}

// New makes a Client of a connected monitor. Closing the monitor stays the caller's part.
func New(m goqemu.Monitor) *Client { return &Client{mon: m} }

// Watched returns a client of the same monitor that calls begin before each command, and its result afterwards.
func (c *Client) Watched(begin func() (done func())) *Client {
	return &Client{mon: c.mon, watch: &begin}
}

type reply struct {
	Return json.RawMessage `json:"return"`
	Error  *struct {
		Class string `json:"class"`
		Desc  string `json:"desc"`
	} `json:"error"`
}

// Execute runs one command and decodes what it returns into out (nil: not wanted).
// Errors: *CommandError when QEMU refuses, ctx's cause when it does not answer in time.
func (c *Client) Execute(ctx context.Context, command string, args, out any) error {
	return c.run(ctx, command, args, out)
}

// PassFile gives QEMU an open file under a name (command getfd); a file it already has
// under that name is closed. The caller keeps its own copy.
func (c *Client) PassFile(ctx context.Context, name string, f *os.File) error {
	return c.run(ctx, "getfd", map[string]string{"fdname": name}, nil, f)
}

func (c *Client) run(ctx context.Context, command string, args, out any, files ...*os.File) error {
	line, err := json.Marshal(goqemu.Command{Execute: command, Args: args})
	if err != nil {
		return fmt.Errorf("qmp %s: arguments: %w", command, err)
	}
	answer, err := c.ask(ctx, command, line, files)
	if err != nil {
		return err
	}
	return decode(command, answer, out)
}

func (c *Client) ask(ctx context.Context, command string, line []byte, files []*os.File) ([]byte, error) {
	if c.watch != nil {
		defer (*c.watch)()()
	}
	answer, err := c.send(ctx, line, files)
	switch {
	case err == nil:
		return answer, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("qmp: no answer to %s: %w", command, context.Cause(ctx))
	}
	return nil, fmt.Errorf("qmp %s: %w", command, err)
}

// Typed has go-qemu's own methods for QEMU's commands, which end with ctx. Their errors are those of Execute. Take Execute for answers with names that
// later versions of QEMU add to, such as states: go-qemu refuses those that it does not know.
func (c *Client) Typed(ctx context.Context) *raw.Monitor {
	return raw.NewMonitor(typed{c.mon, c, ctx})
}

type typed struct {
	goqemu.Monitor
	client *Client
	ctx    context.Context //nolint:containedctx // a method of go-qemu takes none
}

func (t typed) Run(line []byte) ([]byte, error) {
	var command goqemu.Command
	if err := json.Unmarshal(line, &command); err != nil {
		return nil, err
	}
	answer, err := t.client.ask(t.ctx, command.Execute, line, nil)
	if err == nil {
		err = decode(command.Execute, answer, nil)
	}
	return answer, err
}

func (c *Client) send(ctx context.Context, line []byte, files []*os.File) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if m, ok := c.mon.(ContextRunner); ok {
		return m.RunContext(ctx, line, files...)
	}
	call := func() ([]byte, error) { return c.mon.Run(line) }
	if len(files) > 0 {
		m, ok := c.mon.(FileRunner)
		if !ok {
			return nil, fmt.Errorf("this monitor (%T) cannot pass files", c.mon)
		}
		call = func() ([]byte, error) { return m.RunWithFile(line, files[0]) }
	}
	// The call knows no deadline. One that does not come back is left to end alone: its goroutine ends with the
	// monitor's connection.
	var raw []byte
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		raw, err = call()
	}()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-done:
		return raw, err
	}
}

func decode(command string, raw []byte, out any) error {
	var r reply
	if err := json.Unmarshal(raw, &r); err != nil {
		return fmt.Errorf("qmp %s: reply %.80q: %w", command, raw, err)
	}
	if r.Error != nil {
		return &CommandError{Command: command, Class: r.Error.Class, Desc: r.Error.Desc}
	}
	if r.Return == nil {
		return fmt.Errorf("qmp %s: reply %.80q has neither a return nor an error", command, raw)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(r.Return, out); err != nil {
		return fmt.Errorf("qmp %s: reply %.80q: %w", command, r.Return, err)
	}
	return nil
}

// CommandFunc sends one command line, with files if any, and returns QEMU's reply line.
// libvirt's virDomainQemuMonitorCommandWithFiles is one. It has to be safe for concurrent
// use, since a call given up may still be under way.
type CommandFunc func(line string, files []*os.File) (string, error)

// Passthrough is a monitor over somebody else's connection to QEMU.
type Passthrough struct{ run CommandFunc }

var (
	_ goqemu.Monitor = (*Passthrough)(nil)
	_ FileRunner     = (*Passthrough)(nil)
)

// NewPassthrough makes a monitor of a function.
func NewPassthrough(run CommandFunc) *Passthrough { return &Passthrough{run} }

// Connect does nothing: the connection is somebody else's.
func (p *Passthrough) Connect() error { return nil }

// Disconnect does nothing.
func (p *Passthrough) Disconnect() error { return nil }

// Run sends one command.
func (p *Passthrough) Run(command []byte) ([]byte, error) {
	out, err := p.run(string(command), nil)
	return []byte(out), err
}

// RunWithFile sends one command with an open file.
func (p *Passthrough) RunWithFile(command []byte, f *os.File) ([]byte, error) {
	out, err := p.run(string(command), []*os.File{f})
	return []byte(out), err
}

// Events is not to be had here: take libvirt's own events. The error is go-qemu's
// ErrEventsNotSupported.
func (p *Passthrough) Events(context.Context) (<-chan goqemu.Event, error) {
	return nil, fmt.Errorf("qmp: a passthrough takes commands only, ask libvirt for events: %w", goqemu.ErrEventsNotSupported)
}
