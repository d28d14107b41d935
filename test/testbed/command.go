package testbed

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Hamgr runs the command line on a host.
func (b *Bed) Hamgr(ctx context.Context, host string, args ...string) (string, error) {
	return b.Host(host).Exec(ctx, append([]string{"/opt/hamgr/bin/hamgr"}, args...)...)
}

// outcomeUnknown is hamgr's exit status when it cannot know: the leader changed meanwhile,
// as it may on a busy machine.
const outcomeUnknown = 5

// Tell runs a hamgr command, and repeats it if its outcome is unknown. Use it only for commands that are safe to
// repeat.
func (b *Bed) Tell(ctx context.Context, host string, args ...string) (text string, err error) {
	for try := range 3 {
		text, err = b.Hamgr(ctx, host, args...)
		switch {
		case try > 0 && strings.Contains(text, " is not protected"): // The first unprotect succeeded.
			return text, nil
		case try > 0 && strings.Contains(text, " is already protected"): // The first protect succeeded.
			_, err = b.WaitStatus(ctx, host, 40*time.Second, args[1]+" protected",
				func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
					p, _ := s.Guest(args[1])
					return p.Phase == core.Protected
				})
			return text, err
		case exitStatus(err) != outcomeUnknown:
			return text, err
		}
	}
	return text, err
}

// Protect runs hamgr protect with Tell.
func (b *Bed) Protect(ctx context.Context, host, domain string, flags ...string) (text string, err error) {
	return b.Tell(ctx, host, append([]string{"protect", domain}, flags...)...)
}

// exitStatus is that of a command, or -1.
func exitStatus(err error) int {
	var e *exec.ExitError
	if !errors.As(err, &e) {
		return -1
	}
	return e.ExitCode()
}

// follow runs hamgr on a host, and prints each line of its output.
func (b *Bed) follow(ctx context.Context, host string, show func(string), args ...string) error {
	cmd := b.Host(host).Command(ctx, append([]string{"/opt/hamgr/bin/hamgr"}, args...)...)
	out, in := io.Pipe()
	cmd.Stdout, cmd.Stderr = in, in
	said := make(chan string)
	go func() {
		var all strings.Builder
		for lines := bufio.NewScanner(out); lines.Scan(); {
			show(lines.Text() + "\n")
			fmt.Fprintln(&all, lines.Text())
		}
		said <- all.String()
	}()
	err := cmd.Run()
	in.Close()
	if text := <-said; err != nil {
		return fmt.Errorf("hamgr %s: %w: %s", strings.Join(args, " "), err, text)
	}
	return nil
}

func (b *Bed) json(ctx context.Context, out any, host string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, b.patience*answerLimit)
	defer cancel()
	text, err := b.Host(host).Command(ctx, append([]string{"/opt/hamgr/bin/hamgr"}, args...)...).Output()
	if err != nil {
		return fmt.Errorf("hamgr %v on %s: %w", args, host, err)
	}
	return json.Unmarshal(text, out)
}
