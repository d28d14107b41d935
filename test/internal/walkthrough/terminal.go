package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// settleLimit is how long the cluster or the guest may take to reach a state that the page shows.
const settleLimit = 5 * time.Minute

// commandLimit ends a hamgr command that hangs.
const commandLimit = 10 * time.Minute

var (
	joinCommand = regexp.MustCompile(`hamgr join \S+`)
	// listing matches the commands that show work in the background, and that a user would repeat.
	listing = regexp.MustCompile(`^hamgr (node list|events|status)\b`)
	// report matches the commands that change nothing, so that the run can continue if one fails.
	report = regexp.MustCompile(`^hamgr (check|status|explain|disks|trace)\b`)
)

// enter fills in a command's placeholders, runs it, and compares its output with the page. A difference does not end
// the run, so that one run finds all of them.
func (u *user) enter(ctx context.Context, host string, c command) (err error) {
	script := strings.ReplaceAll(c.script, "PUBLIC_KEY", u.publicKey)
	script = strings.ReplaceAll(script, "SECOND_ADDRESS", "10.78.0."+strings.TrimPrefix(host, "h"))
	script = joinCommand.ReplaceAllLiteralString(script, u.join)

	var difference error
	wait.Within(ctx, settleLimit, 10*time.Second, func() bool {
		var output string
		if output, err = u.shell(ctx, host, script); err != nil {
			return true
		}
		if u.join == "" {
			u.join = joinCommand.FindString(output)
		}
		difference = checkOutput(output, c.shown)
		return difference == nil || !listing.MatchString(script)
	})
	if err != nil && report.MatchString(script) {
		difference, err = err, nil
	}
	u.differences = errors.Join(u.differences, difference)
	return err
}

// shell runs a script in root's home directory until a command fails, and answers apt's question with yes.
func (u *user) shell(ctx context.Context, host, script string) (string, error) {
	const login = `export HOME=/root DEBIAN_FRONTEND=noninteractive; cd; echo y | bash -ec "$0"`
	fmt.Printf("%s %s$ %s\n", time.Now().Format(time.TimeOnly), host, strings.TrimSpace(script))
	if strings.HasPrefix(script, "hamgr ") {
		ctx, cancel := context.WithTimeout(ctx, commandLimit)
		defer cancel()
		return u.watch(host+"$ "+script, u.lab.Host(host).Command(ctx, "env", "TERM=xterm", "sh", "-c", login, script))
	}
	output, err := u.lab.Host(host).Exec(ctx, "sh", "-c", login, script)
	if err != nil {
		return "", err
	}
	fmt.Print(output)
	return output, nil
}

// watch runs a command on the terminal, and adds the typed line and the output to the transcript. A line that is too wide
// counts as a difference.
func (u *user) watch(typed string, cmd *exec.Cmd) (string, error) {
	raw, err := runOnTerminal(cmd)
	output := visible(raw)
	fmt.Print(output)
	if wide := checkWidth(raw); wide != nil {
		u.differences = errors.Join(u.differences, fmt.Errorf("%s: %w", typed, wide))
	}
	_, unsaved := fmt.Fprintf(u.transcript, "%s\n%s", typed, output)
	if err := errors.Join(err, unsaved); err != nil {
		return "", fmt.Errorf("%s: %w", typed, err)
	}
	return output, nil
}
