package main

import "math"

// axis maps values to positions in the picture.
type axis struct {
	from, to, at, size float64
	logarithmic        bool
}

func (a axis) place(v float64) float64 {
	v = min(max(v, a.from), a.to)
	if a.logarithmic {
		return a.at + a.size*math.Log(v/a.from)/math.Log(a.to/a.from)
	}
	return a.at + a.size*(v-a.from)/(a.to-a.from)
}

// marks draws grid lines, with their labels below.
func (a axis) marks(p *picture, top, bottom float64, names map[float64]string) {
	for v, name := range names {
		p.upright(a.place(v), top, bottom)
		p.text(a.place(v), bottom+18, "middle", ink, "%s", name)
	}
}
