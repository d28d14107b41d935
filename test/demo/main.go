// Command demo shows the whole path: a protected guest outlives its host, and the TCP
// connection of its client goes on.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/lab/control"
	"github.com/hamgr/hamgr/test/testbed"
)

// requestEvery is what a person's program may ask of a guest. A client that asks without a pause waits longer for each answer: hamgr
// would have to stop the guest too often otherwise.
const requestEvery = 50 * time.Millisecond

func main() {
	lab.Init()
	keep := flag.Bool("keep", false, "leave everything running until interrupted")
	out := flag.String("out", "out/demo", "directory for the report")
	hosts := flag.String("hosts", string(lab.Stock), "what the hosts are: stock, container, uml, each with a kernel of its own, or kvm, emulated machines with KVM")
	scale := flag.Bool("scale", false, "show how a firewall is replaced by its copy instead")
	guest := flag.String("guest", "", "debian: an ordinary Debian that virt-install makes, instead of the tests' own guest")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *keep, demo{out: *out, kind: lab.Kind(*hosts), debian: *guest == "debian", scale: *scale}); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

type demo struct {
	out    string
	kind   lab.Kind
	debian bool
	scale  bool
}

func run(ctx context.Context, keep bool, d demo) error {
	if keep {
		server, asked, err := control.Listen(ctx, control.DefaultDir())
		if err != nil {
			return err
		}
		defer server.Close()
		return d.run(asked, server)
	}
	return d.run(ctx, nil)
}

// run leaves everything running for a server, if there is one, until ctx ends.
func (d demo) run(ctx context.Context, keep *control.Server) error {
	say("three hosts, each with libvirtd and hamgr, and a client")
	o := testbed.Options{Hosts: 3, Kind: d.kind, Debian: d.debian, Out: d.out, Progress: os.Stdout}
	if d.scale {
		o = testbed.FirewallOptions(o)
	}
	b, err := testbed.Up(ctx, o)
	if err != nil {
		return err
	}
	defer b.Down()
	show := d.ledger
	if d.debian {
		show = d.stock
	}
	if d.scale {
		show = d.replace
	}
	verdict, err := show(ctx, b)
	if err != nil {
		return fmt.Errorf("%w; logs are in %s/logs", err, d.out)
	}
	if keep != nil {
		keep.Serve(b.Lab, filepath.Join(b.Out, "logs"))
		d.tryNext()
		<-ctx.Done()
	}
	return verdict
}

// stock shows it with a guest as people have them.
func (d demo) stock(ctx context.Context, b *testbed.Bed) (verdict, err error) {
	if err := b.ProtectDebian(ctx, say, testbed.Tune...); err != nil {
		return nil, err
	}
	if text, err := b.Host("h1").Exec(ctx, "sh", "-c", "sleep 5; hamgr status debian | grep ^pause"); err == nil {
		say("hamgr status debian\n" + strings.TrimSpace(text))
	}
	days := testbed.Days{Bed: b, Say: say}
	if err := days.Run(ctx); err != nil {
		return nil, err
	}
	return nil, days.BootBackup(ctx)
}

// ledger shows it with the tests' own guest, and measures.
func (d demo) ledger(ctx context.Context, b *testbed.Bed) (verdict, err error) {
	s := testbed.Scenario{Bed: b, Say: say, Show: func(text string) { fmt.Print(text) }, Every: requestEvery, Seed: uint64(time.Now().UnixNano()), Watch: 3 * time.Second}
	report, err := s.Run(ctx)
	if err != nil {
		return nil, err
	}
	if err := report.Write(d.out); err != nil {
		return nil, err
	}
	fmt.Println()
	report.Table(os.Stdout)
	fmt.Printf("\n%s/report.json and %s/timeline.png have it all\n", d.out, d.out)
	return report.Verdict(), nil
}

func (d demo) tryNext() {
	fmt.Println("\nleft running until you press ^C; in another terminal:")
	try := []string{"exec h2 -- hamgr status --watch", "exec h2 -- hamgr events", "exec h2", "start h1", "poweroff h2", "--help"}
	if d.scale {
		try = []string{"exec h3 -- hamgr events", "exec h3 -- hamgr scale replace fw2 fw1", "exec h3 -- hamgr scale status --watch", "exec h3", "--help"}
	}
	for _, what := range try {
		fmt.Println("  out/bin/lab " + what)
	}
}

var began = time.Now()

func say(what string) { fmt.Printf("[%5.1f s] %s\n", time.Since(began).Seconds(), what) }
