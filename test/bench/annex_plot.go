package main

import (
	"os"
	"slices"

	"github.com/hamgr/hamgr/test/bench/annex"
)

// draw makes one picture of all figures.
func (a *annexResult) draw(path string) error {
	p := &picture{}
	p.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 830" `+
		`font-family="system-ui, -apple-system, 'Segoe UI', 'DejaVu Sans', sans-serif" `+
		`font-size="13" fill="%s" role="img">`, ink)
	p.add(`<title>hamgr and the published results of ETSI GS NFV-REL 002, Annex A</title>`)
	p.add(`<rect x="1" y="1" width="898" height="828" rx="12" fill="#ffffff" stroke="#d1d5db"/>`)
	a.drawLoads(p)
	a.drawLatency(p)
	a.drawThroughput(p)
	a.drawReplay(p)
	p.add(`</svg>`)
	return os.WriteFile(path, []byte(p.String()), 0o644)
}

func (a *annexResult) drawLoads(p *picture) {
	const top, bottom = 60.0, 200.0
	p.title(30, 34, "Flow balancing", "flows per instance; the second instance starts after 2 s")
	x := axis{from: 1, to: 16, at: 140, size: 730}
	most := 0
	for _, m := range a.division.Moments {
		most = max(most, m.Flows[0], m.Flows[1])
	}
	x.drawGrid(p, top, bottom, map[float64]string{2: "2 s", 4: "4 s", 8: "8 s", 12: "12 s", 16: "16 s"})
	for i, colour := range []string{lightBlue, blue} {
		var line []point
		for _, m := range a.division.Moments {
			if at := m.At.Seconds(); at >= x.from { // By then, the number of flows is steady.
				line = append(line, point{x.place(at), bottom - (bottom-top)*float64(m.Flows[i])/float64(most)})
			}
		}
		p.curve(colour, line)
	}
	balanced := annex.SplitAt.Seconds()
	for _, m := range []struct {
		name, colour, anchor string
		after, gap           float64
	}{
		{"balanced with hamgr", blue, "start", a.division.Converge.Seconds(), 6},
		{"published", pale, "end", published.converge, -6},
	} {
		at := x.place(balanced + m.after)
		p.add(`<path d="M%.1f %.0fV%.0f" stroke="%s" stroke-dasharray="4 3"/>`, at, top, bottom, m.colour)
		p.text(at+m.gap, top+10, m.anchor, m.colour, "%s", m.name)
	}
	p.text(x.at-8, top+8, "end", ink, "%d", most)
	p.text(x.at-8, bottom+4, "end", ink, "0")
}

func (a *annexResult) drawLatency(p *picture) {
	const top, bottom = 290.0, 480.0
	x := axis{from: 20, to: 200_000, at: 140, size: 730, logarithmic: true}
	p.title(30, 264, "Latency", "cumulative distribution of round-trip times")
	x.drawGrid(p, top, bottom+64, map[float64]string{100: "100 µs", 1000: "1 ms", 10_000: "10 ms", 100_000: "100 ms"})
	for _, share := range []float64{0, 50, 100} {
		p.text(x.at-8, bottom-(bottom-top)*share/100+4, "end", ink, "%.0f %%", share)
	}
	rightmost := 0.0
	for _, c := range []struct {
		name, colour string
		values       []float64
	}{
		{"unprotected", ink, a.packets[annex.None]}, {"", lightBlue, a.packets[annex.Buffer]},
		{"on two hosts", blue, a.packets[annex.Replay]}, {"whole VM", red, a.guest},
	} {
		var line []point
		sorted := slices.Sorted(slices.Values(c.values))
		for share := 0.0; share <= 100; share += 0.5 {
			value := sorted[int(share/100*float64(len(sorted)-1))]
			line = append(line, point{x.place(value), bottom - (bottom-top)*share/100})
		}
		p.curve(c.colour, line)
		at := x.place(median(c.values))
		p.add(`<circle cx="%.1f" cy="%.0f" r="5" fill="%s"/>`, at, bottom+24, c.colour)
		rightmost = max(rightmost, at)
		if c.name == "unprotected" {
			p.text(at-10, bottom+28, "end", c.colour, "%s", c.name)
		} else {
			p.text(rightmost+10, bottom+28, "start", c.colour, "%s", c.name)
		}
	}
	p.text(30, bottom+28, "start", ink, "medians")
	p.text(30, bottom+52, "start", grey, "published")
	for _, m := range []struct {
		name, anchor string
		at           float64
	}{
		{"unprotected", "end", published.plain}, {"FTMB: replay", "start", published.ftmb},
		{"Pico: application", "end", published.pico}, {"Remus: whole VM", "end", published.remus},
	} {
		at := x.place(m.at)
		p.add(`<circle cx="%.1f" cy="%.0f" r="4.5" fill="#ffffff" stroke="%s" stroke-width="2"/>`, at, bottom+48, pale)
		p.text(at+map[string]float64{"start": 10, "end": -10}[m.anchor], bottom+52, m.anchor, grey, "%s", m.name)
	}
}

func (a *annexResult) drawThroughput(p *picture) {
	const top = 640.0
	x := axis{to: 100, at: 140, size: 260}
	p.title(30, 610, "Throughput", "replay, published, whole VM")
	x.drawGrid(p, top-12, top+150, map[float64]string{0: "0 %", 50: "50 %", 100: "100 %"})
	for i, f := range annex.Functions {
		y := top + 54*float64(i)
		p.text(x.at-8, y+18, "end", ink, "%v", f)
		p.bar(x.at, x.place(100-a.loss[f]), y, blue)
		p.bar(x.at, x.place(100-published.loss[f]), y+14, pale)
		p.bar(x.at, x.place(100-a.vmLoss[f]), y+28, red)
	}
}

func (a *annexResult) drawReplay(p *picture) {
	const top = 640.0
	x := axis{from: 0.1, to: 1000, at: 580, size: 290, logarithmic: true}
	p.title(460, 610, "Replay", "of a log of 20 to 200 ms")
	x.drawGrid(p, top-12, top+150, map[float64]string{0.1: "0.1 ms", 1: "1 ms", 10: "10 ms", 100: "100 ms"})
	for i, f := range annex.Functions {
		y := top + 8 + 36*float64(i)
		p.text(x.at-8, y+4, "end", ink, "%v", f)
		p.bar(x.place(slices.Min(a.replay[f])), x.place(slices.Max(a.replay[f])), y, blue)
	}
	p.text(x.at-8, top+120, "end", grey, "published")
	p.bar(x.place(published.replay[0]), x.place(published.replay[1]), top+116, pale)
}
