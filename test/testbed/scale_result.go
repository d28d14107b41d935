package testbed

import (
	"errors"
	"fmt"
	"image/color"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"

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
		return fmt.Errorf(
			"%d connections broken, %d not made, %d datagrams without an answer, "+
				"%d packets at a firewall that did not know their flow: %s",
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
