// Command walkthrough runs the commands of docs/walkthrough.md on three empty hosts, followed by those in the first
// section of docs/outage.md, and compares their output with what the pages show. The lab's client plays the user's
// workstation, the DHCP server and the Internet.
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

func main() {
	lab.Init()
	deb := flag.String("package", "", "hamgr's .deb")
	out := flag.String("out", "out/walkthrough", "directory for the hosts' disks and logs, and the transcript")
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
	blocks, err := readManual(os.DirFS("docs"))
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

	transcript, err := os.Create(filepath.Join(out, "transcript.txt"))
	if err != nil {
		return err
	}
	defer transcript.Close()

	u := &user{lab: site.lab, deb: deb, transcript: transcript}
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
