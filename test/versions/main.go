// Command versions runs one short scenario on hosts of each Debian release, with that release's own QEMU, libvirt,
// virt-install and Ansible. It writes the table of tested versions in docs/tested.md.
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
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

// sources contains the paths of the files under test.
type sources struct {
	pack       string // the .deb
	collection string // the directory of the Ansible collection
}

func main() {
	lab.Init()
	var s sources
	flag.StringVar(&s.pack, "package", "", "hamgr's .deb")
	flag.StringVar(&s.collection, "collection", "ansible", "directory of the Ansible collection")
	only := flag.String("only", "",
		"regular expression for the names of targets: 12, 13, 13-backports, testing, qemu-update, 12-kvm, 13-kvm")
	out := flag.String("out", "out/versions", "directory for the table and the logs")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, s, *only, *out)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "versions:", err)
		os.Exit(1)
	}
}

// run continues after a target that fails, so that one run shows all failures.
func run(ctx context.Context, s sources, only, out string) error {
	chosen, err := choose(only)
	if err != nil {
		return err
	}
	if _, err := os.Stat(s.pack); err != nil {
		return fmt.Errorf("-package: %w", err)
	}
	var rows []row
	var failures []error
	for _, t := range chosen {
		dir := filepath.Join(out, t.name)
		passed, err := test(ctx, t, s, dir)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		rows = append(rows, passed...)
		if err != nil {
			fmt.Printf("%s has failed: %v\n", t.name, err)
			failures = append(failures, fmt.Errorf("%s has failed; its logs are in %s", t.name, dir))
		}
	}
	text := table(rows, time.Now())
	fmt.Print("\n", text)
	return errors.Join(append(failures, os.MkdirAll(out, 0o755),
		os.WriteFile(filepath.Join(out, "table.md"), []byte(text), 0o644))...)
}
