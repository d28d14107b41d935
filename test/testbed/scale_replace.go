package testbed

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"image/color"
	"io"
	"slices"
	"strings"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/traffic"
)

// Replacement is the result of replacing a firewall with its copy while clients send traffic through it.
type Replacement struct {
	Clients traffic.Counts
	Wrong   int           // packets that the firewalls dropped, because they did not know their flow
	AtOld   int           // the part of Wrong that fw1 dropped
	Split   time.Time     // when new flows began to go to fw2
	Took    time.Duration // the time from Split until fw1 was off
	Moments []FirewallMoment
}

// FirewallMoment is one sample of the number of flows that hamgr sees at the firewalls.
type FirewallMoment struct {
	At    time.Time
	Flows map[string]int // by guest
}

// Verdict returns nil if no client was disturbed, and no packet reached the wrong firewall.
func (r Replacement) Verdict() error {
	if r.Clients.Lost() > 0 || r.Wrong > 0 {
		return fmt.Errorf("%d connections broken, %d not made, %d datagrams without an answer, %d packets at a firewall that did not know their flow: %s",
			r.Clients.Broken, r.Clients.NotMade, r.Clients.Unanswered, r.Wrong, r.Clients.Why)
	}
	return nil
}

// Draw draws the flows of both firewalls over time.
func (r Replacement) Draw(path string) error {
	if len(r.Moments) == 0 {
		return errors.New("hamgr has told nothing of the firewalls' flows")
	}
	most := 0
	p := plot.New()
	p.Title.Text, p.X.Label.Text, p.Y.Label.Text = "flows of a firewall and of the copy that replaces it", "seconds", "flows"
	for i, name := range []string{Firewall, FirewallCopy} {
		var points plotter.XYs
		for _, m := range r.Moments {
			points = append(points, plotter.XY{X: m.At.Sub(r.Split).Seconds(), Y: float64(m.Flows[name])})
			most = max(most, m.Flows[name])
		}
		line, err := plotter.NewLine(points)
		if err != nil {
			return err
		}
		line.Width, line.Color = vg.Points(2), []color.Color{color.Gray{100}, color.RGBA{30, 90, 160, 255}}[i]
		p.Add(line)
		p.Legend.Add(name, line)
	}
	for _, m := range []Mark{{"new flows go to " + FirewallCopy, r.Split}, {Firewall + " is off", r.Split.Add(r.Took)}} {
		if err := addMark(p, m, r.Split, 1.05*float64(most)); err != nil {
			return err
		}
	}
	p.X.Min, p.X.Max = -30, r.Took.Seconds()+10
	p.Y.Min, p.Y.Max, p.Legend.Top, p.Legend.Left = 0, 1.2*float64(most), true, true
	return p.Save(8*vg.Inch, 4*vg.Inch, path)
}

// FirewallLoad is a load that two emulated firewalls can carry on two cores.
func FirewallLoad(seed uint64) traffic.Load {
	return traffic.Load{Flows: 100, Life: 40 * time.Second, Again: 2 * time.Second, Seed: seed}
}

const (
	// scaleWatch is how long hamgr observes the flows first. The slowest UDP flow of the load sends once a second.
	scaleWatch = "20s"
	afterwards = 10 * time.Second
	control    = "h3" // This host has no firewall, and never loses power.
)

// ReplaceFirewall replaces fw1 with fw2 under load, and waits until fw1 is off. It calls meanwhile when new flows go to
// fw2 and fw1 still has old ones.
func (b *Bed) ReplaceFirewall(ctx context.Context, l traffic.Load, say, show func(string), meanwhile func() error) (r Replacement, err error) {
	talk, err := b.Talk(ctx, l)
	if err != nil {
		return r, err
	}
	say(fmt.Sprintf("%d clients talk through %s", l.Flows, Firewall))
	create := []string{"scale", "create", FirewallGroup, Firewall, FirewallCopy, "--watch", scaleWatch}
	if b.nat {
		create = append(create, "--nat", "br0", "--own", Firewall+"="+outside[Firewall], "--own", FirewallCopy+"="+outside[FirewallCopy])
	}
	say("hamgr " + strings.Join(create, " "))
	if err := b.follow(ctx, control, show, create...); err != nil {
		return r, err
	}
	watch := b.watchFirewalls(ctx)
	if err := b.copyForwards(ctx); err != nil {
		return r, err
	}
	if b.nat {
		if err := b.masquerade(ctx, "h2", FirewallCopy); err != nil {
			return r, err
		}
	}
	args := []string{"scale", "replace", FirewallGroup, FirewallCopy}
	say(FirewallCopy + " has booted, and nobody hears it; hamgr " + strings.Join(args, " "))
	replaced := make(chan error, 1)
	go func() { replaced <- b.follow(ctx, control, show, args...) }()
	select {
	case <-watch.drains:
		r.Split = time.Now()
		err = meanwhile()
	case e := <-replaced:
		err = fmt.Errorf("%s had flows, and nobody waited for their end", Firewall)
		replaced <- e
	}
	if err = errors.Join(err, <-replaced); err != nil {
		return r, err
	}
	r.Took = time.Since(r.Split)
	time.Sleep(afterwards)
	if r.Clients, err = talk.Stop(); err != nil {
		return r, err
	}
	watch.end()
	wrong, err := b.Stateless(ctx, "h2", FirewallCopy)
	r.Moments, r.Wrong, r.AtOld = watch.moments, watch.wrong+wrong, watch.wrong
	return r, errors.Join(err, b.onlyCopyRuns(ctx))
}

// copyForwards waits until fw2 has loaded its rules, which happens after it first responds at its addresses.
func (b *Bed) copyForwards(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	for {
		out, err := b.inGuest(ctx, "h2", FirewallCopy, "/usr/bin/systemctl", "is-active", "firewall")
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s does not boot: %s %w", FirewallCopy, out, err)
		}
		time.Sleep(time.Second)
	}
}

// onlyCopyRuns checks that fw2 runs, and that fw1 does not run on any host.
func (b *Bed) onlyCopyRuns(ctx context.Context) error {
	var all []string
	for _, name := range b.hosts {
		if b.Host(name).State() != lab.StateRunning {
			continue
		}
		text, err := b.Host(name).Exec(ctx, "virsh", "-q", "list", "--name")
		if err != nil {
			return err
		}
		all = append(all, strings.Fields(text)...)
	}
	if !slices.Equal(all, []string{FirewallCopy}) {
		return fmt.Errorf("%s was replaced, and these run: %v", Firewall, all)
	}
	return nil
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

// firewallWatch samples the firewalls once a second.
type firewallWatch struct {
	moments []FirewallMoment
	wrong   int           // the packets that fw1 has dropped while it ran
	drains  chan struct{} // closed when new flows go to fw2
	stop    context.CancelFunc
	ended   chan struct{}
}

func (w *firewallWatch) end() { w.stop(); <-w.ended }

func (b *Bed) watchFirewalls(ctx context.Context) *firewallWatch {
	w := &firewallWatch{drains: make(chan struct{}), ended: make(chan struct{})}
	ctx, w.stop = context.WithCancel(ctx)
	go func() {
		defer close(w.ended)
		var last apiv1.ScaleGroup
		for drains := false; ctx.Err() == nil; time.Sleep(time.Second) {
			var g apiv1.ScaleGroup
			if b.json(ctx, &g, control, "scale", "status", FirewallGroup, "-o", "json") == nil {
				w.moments = append(w.moments, momentOf(g))
				last = g
			}
			if len(last.Members) == 0 {
				continue
			}
			old := last.Members[0]
			if old.Draining && !drains {
				drains = true
				close(w.drains)
			}
			brief, cancel := context.WithTimeout(ctx, 5*time.Second) // The firewall may be off.
			if n, err := b.Stateless(brief, old.Node, Firewall); err == nil {
				w.wrong = n
			}
			cancel()
		}
	}()
	return w
}

func momentOf(g apiv1.ScaleGroup) FirewallMoment {
	m := FirewallMoment{At: time.Now(), Flows: map[string]int{}}
	for _, x := range g.Members {
		if x.Stats != nil {
			m.Flows[x.Domain] = x.Stats.Flows
		}
	}
	return m
}
