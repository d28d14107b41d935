package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// settleLimit is how long the cluster or the guest may take to reach a state that the page shows.
const settleLimit = 5 * time.Minute

var (
	joinCommand = regexp.MustCompile(`hamgr join \S+`)
	// listing matches the commands that show work in the background, and that a user would repeat.
	listing = regexp.MustCompile(`^hamgr (node list|events)\b`)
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
	u.differences = errors.Join(u.differences, difference)
	return err
}

// shell runs a script in root's home directory until a command fails, and answers apt's question with yes.
func (u *user) shell(ctx context.Context, host, script string) (string, error) {
	const login = `export HOME=/root DEBIAN_FRONTEND=noninteractive; cd; echo y | bash -ec "$0"`
	fmt.Printf("%s %s$ %s\n", time.Now().Format(time.TimeOnly), host, strings.TrimSpace(script))
	output, err := u.lab.Host(host).Exec(ctx, "sh", "-c", login, script)
	if err != nil {
		return "", err
	}
	fmt.Print(output)
	return output, nil
}
