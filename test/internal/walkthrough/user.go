package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/lab"
)

// user follows the page. The methods in this file are the actions that the page describes only in words.
type user struct {
	lab       *lab.Lab
	deb       string // the path of the package on this machine
	publicKey string
	join      string // the command that hamgr cluster init has printed
	session   *session

	transcript  io.Writer // receives each hamgr command and its output
	differences error     // between the output and the page, or the terminal's width
}

func (u *user) copyPackage(context.Context) error {
	data, err := os.ReadFile(u.deb)
	if err != nil {
		return err
	}
	for _, host := range hosts {
		path := fmt.Sprintf("/proc/%d/root/root/%s", u.lab.Host(host).Pid(), filepath.Base(u.deb))
		if err := os.WriteFile(path, data, 0o644); err != nil {
			return fmt.Errorf("copy the package to %s: %w", host, err)
		}
	}
	return nil
}

// adaptSettings is the only action that is not on the page. The hosts share this machine's processors, and its kernel,
// which may lack IPsec.
func (u *user) adaptSettings(ctx context.Context) error {
	script := fmt.Sprintf(`cat >> /etc/hamgr/hamgr.yaml <<END
heartbeat: {interval: 100ms, timeout: 1s, second_path_timeout: 4s}
election_timeout: 1s
encrypt_input: %v
END`, input.ProbeESP() == nil)
	runnotes.AddTimeouts(script)
	return u.onEachHost(ctx, script)
}

func (u *user) checkHosts(ctx context.Context) error { return u.onEachHost(ctx, "hamgr check") }

// lookAround runs other commands that a user would try during an outage, so that their width is checked too.
func (u *user) lookAround(ctx context.Context) error {
	for _, args := range []string{"node list", "status web1", "explain web1", "disks web1", "trace web1"} {
		if err := u.enter(ctx, "h2", command{script: "hamgr " + args}); err != nil {
			return err
		}
	}
	return nil
}

func (u *user) onEachHost(ctx context.Context, script string) error {
	for _, host := range hosts {
		if _, err := u.shell(ctx, host, script); err != nil {
			return err
		}
	}
	return nil
}

func (u *user) createKey(ctx context.Context) error {
	key, err := u.shell(ctx, "client", "mkdir -p .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/*.pub")
	u.publicKey = strings.TrimSpace(key)
	return err
}

func (u *user) cutPower(context.Context) error {
	_, err := u.lab.Host("h1").PowerOff()
	return err
}

func (u *user) restorePower(context.Context) error { return u.lab.Host("h1").Start() }
