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
	"regexp"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

// target is a kind of host on which the scenario runs.
type target struct {
	name  string // for -only, and for its directory
	title string // in the table
	lab.Distribution
	kind       lab.Kind
	updateFrom string // the suite to whose QEMU the hosts are updated; empty for the usual scenario
}

// Before 11.1, QEMU takes checkpoints only with KVM, so such a release is also tested on emulated machines.
var targets = []target{
	{"12", "Debian 12", lab.Distribution{Suite: "bookworm"}, lab.Stock, ""},
	{"13", "Debian 13", lab.Distribution{Suite: "trixie", Backports: lab.Downloaded}, lab.Stock, ""},
	{"13-backports", "Debian 13 with all backports", lab.Distribution{Suite: "trixie", Backports: lab.Installed}, lab.Stock, ""},
	{"testing", "Debian testing", lab.Distribution{Suite: "testing"}, lab.Stock, ""},
	{"qemu-update", "Debian testing", lab.Distribution{Suite: "testing"}, lab.Stock, "unstable"},
	{"12-kvm", "Debian 12", lab.Distribution{Suite: "bookworm"}, lab.KVM, ""},
	{"13-kvm", "Debian 13", lab.Distribution{Suite: "trixie", Backports: lab.Downloaded}, lab.KVM, ""},
}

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

func choose(only string) (chosen []target, err error) {
	name, err := regexp.Compile("^(" + only + ")$")
	if err != nil {
		return nil, fmt.Errorf("-only: %w", err)
	}
	for _, t := range targets {
		if only == "" || name.MatchString(t.name) {
			chosen = append(chosen, t)
		}
	}
	if len(chosen) == 0 {
		return nil, fmt.Errorf("-only: no target matches %q; -help lists them", only)
	}
	return chosen, nil
}
