package testbed

import (
	"errors"
	"image/color"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

// Draw draws the flows of both firewalls over time.
func (r Replacement) Draw(path string) error {
	if len(r.Moments) == 0 {
		return errors.New("hamgr has told nothing of the firewalls' flows")
	}
	most := 0
	p := plot.New()
	p.Title.Text = "flows of a firewall and of the copy that replaces it"
	p.X.Label.Text, p.Y.Label.Text = "seconds", "flows"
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
	for _, m := range []Mark{
		{"new flows go to " + FirewallCopy, r.Split}, {Firewall + " is off", r.Split.Add(r.Took)},
	} {
		if err := addMark(p, m, r.Split, 1.05*float64(most)); err != nil {
			return err
		}
	}
	p.X.Min, p.X.Max = -30, r.Took.Seconds()+10
	p.Y.Min, p.Y.Max, p.Legend.Top, p.Legend.Left = 0, 1.2*float64(most), true, true
	return p.Save(8*vg.Inch, 4*vg.Inch, path)
}
