package main

import (
	"maps"
	"math"
	"slices"
)

// axis maps values to positions in the picture.
type axis struct {
	from, to    float64 // the range of the values
	at, size    float64 // where the axis starts, and its length, in pixels
	logarithmic bool
}

// place returns the position of a value. A value outside the range is placed at the nearer end.
func (a axis) place(v float64) float64 {
	v = min(max(v, a.from), a.to)
	if a.logarithmic {
		return a.at + a.size*math.Log(v/a.from)/math.Log(a.to/a.from)
	}
	return a.at + a.size*(v-a.from)/(a.to-a.from)
}

// drawGrid draws grid lines, with their labels below.
func (a axis) drawGrid(p *picture, top, bottom float64, names map[float64]string) {
	for _, v := range slices.Sorted(maps.Keys(names)) {
		p.gridLine(a.place(v), top, bottom)
		p.text(a.place(v), bottom+18, "middle", ink, "%s", names[v])
	}
}
