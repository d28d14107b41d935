package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// byHand does what README.md says on three empty hosts, with the commands that are there, until a guest is protected. It returns
// how long that has taken.
func byHand(ctx context.Context, out, pack string) (seconds float64, err error) {
	say("three stock hosts without hamgr, and README.md")
	b, err := testbed.Up(ctx, testbed.Options{Hosts: 3, Kind: lab.Stock, Empty: true, Out: out, Progress: os.Stdout})
	if err != nil {
		return 0, err
	}
	defer b.Down()
	if text, err := exec.CommandContext(ctx, "cp", pack, filepath.Join(out, "bin", "hamgr_VERSION_amd64.deb")).CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%w: %s", err, text)
	}
	readme, err := os.ReadFile("README.md")
	if err != nil {
		return 0, err
	}
	_, text, _ := strings.Cut(string(readme), "**By hand:**")
	first, others, rest, err := commands(text)
	if err != nil {
		return 0, err
	}
	begin := time.Now()
	r := reader{ctx, b}
	for _, h := range b.Nodes() {
		// These hosts reach no package server, and the kernel of this machine may have no ESP.
		if _, err := r.run(h, "cd /opt/hamgr/bin && apt-get install -qy --no-install-recommends ./hamgr_VERSION_amd64.deb && echo 'encrypt_input: false' >>/etc/hamgr/hamgr.yaml"); err != nil {
			return 0, err
		}
	}
	for _, line := range first[:len(first)-1] {
		if _, err := r.run("h1", strings.ReplaceAll(line, "10.0.0.1", b.Host("h1").IP)); err != nil {
			return 0, err
		}
	}
	for _, h := range []string{"h2", "h3"} {
		says, err := r.run("h1", strings.ReplaceAll(first[len(first)-1], "h2", h)) // hamgr token create
		if err != nil {
			return 0, err
		}
		_, join, _ := strings.Cut(says, "\n")
		for _, line := range append([]string{join}, others[1:]...) {
			if _, err := r.run(h, strings.ReplaceAll(line, "h2", h)); err != nil {
				return 0, err
			}
		}
	}
	g := testbed.G1(128)
	g.Disks = []image.Disk{{}} // for the README's backup
	if err := b.Start(ctx, "h1", g); err != nil {
		return 0, err
	}
	for _, line := range rest {
		if line == "hamgr dashboard" { // until Ctrl-C
			line = "timeout -s INT 3 " + line + "; test $? = 124"
		}
		if _, err := r.run("h3", strings.ReplaceAll(line, "web1", "g1")); err != nil {
			return 0, err
		}
	}
	seconds = time.Since(begin).Seconds()
	return seconds, r.remove()
}

// remove removes the packages, one after the other, while the guest is protected. It runs on as before hamgr: clients reach it, and it starts with
// its host.
func (r reader) remove() error {
	s, err := r.Status(r.ctx, "h3")
	if err != nil {
		return err
	}
	at := s.Protections[0].Primary
	if _, err := r.run(at, "virsh -q autostart g1"); err != nil {
		return err
	}
	if _, err := r.WaitStatus(r.ctx, at, time.Minute, "its autostart is known", func(_ api.Status, g *api.ProtectionStatus) bool { return g != nil && g.Autostart }); err != nil {
		return err
	}
	for _, h := range r.Nodes() {
		if _, err := r.run(h, "apt-get remove -qy hamgr"); err != nil {
			return err
		}
	}
	if _, err := r.run(at, "virsh dominfo g1 | grep 'Autostart.*enable'"); err != nil {
		return err
	}
	_, err = r.run("client", "ping -c1 -W5 10.78.0.201")
	return err
}

// commands are the next three blocks of commands in a text: for the first host, for each of the others, and for any.
func commands(text string) (first, others, rest []string, err error) {
	var blocks [][]string
	inside := false
	for line := range strings.Lines(text) {
		command, is := strings.CutPrefix(line, "    ")
		if is && !inside {
			blocks = append(blocks, nil)
		}
		if inside = is; is {
			command, _, _ = strings.Cut(command, "#")
			blocks[len(blocks)-1] = append(blocks[len(blocks)-1], strings.TrimSpace(command))
		}
	}
	if len(blocks) < 3 || !strings.HasPrefix(blocks[0][len(blocks[0])-1], "hamgr token create") || !strings.HasPrefix(blocks[1][0], "hamgr join") {
		return nil, nil, nil, fmt.Errorf("README.md has other commands than this test expects: %q", blocks)
	}
	return blocks[0], blocks[1], blocks[2], nil
}

type reader struct {
	ctx context.Context
	*testbed.Bed
}

func (r reader) run(host, command string) (string, error) {
	say(host + " # " + strings.TrimSpace(command))
	text, err := r.Host(host).Exec(r.ctx, "sh", "-c", command)
	if err != nil {
		return "", fmt.Errorf("%s on %s: %w: %s", command, host, err, text)
	}
	return text, nil
}
