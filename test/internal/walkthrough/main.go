// Command walkthrough reads docs/walkthrough.md, runs its commands on three empty hosts, and compares their output with
// what the page shows. The lab's client plays the user's workstation, the DHCP server and the Internet.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/hamgr/hamgr/test/lab"
)

const pagePath = "docs/walkthrough.md"

func main() {
	lab.Init()
	deb := flag.String("package", "", "hamgr's .deb")
	out := flag.String("out", "out/walkthrough", "directory for the hosts' disks and logs")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *deb, *out)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "walkthrough:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, deb, out string) error {
	page, err := os.ReadFile(pagePath)
	if err != nil {
		return err
	}
	blocks, err := parsePage(string(page))
	if err != nil {
		return err
	}
	if err := checkSteps(blocks); err != nil {
		return err
	}
	if _, err := os.Stat(deb); err != nil {
		return fmt.Errorf("-package: %w", err)
	}

	logs, err := filepath.Abs(filepath.Join(out, "logs"))
	if err != nil {
		return err
	}
	site, err := startSite(ctx, logs)
	if err != nil {
		return err
	}
	defer site.stop()

	u := &user{lab: site.lab, deb: deb}
	defer u.logOut()
	for i, s := range steps {
		if err := s.run(ctx, u, blocks[i]); err != nil {
			return errors.Join(u.differences, fmt.Errorf("section %q: %w", s.section, err))
		}
	}
	if u.differences != nil {
		return u.differences
	}
	fmt.Println("The walkthrough has run as printed.")
	return nil
}
