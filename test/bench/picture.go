package main

import (
	"fmt"
	"strings"
)

// These are the colours of all pictures.
const (
	ink       = "#1f2937"
	grey      = "#6b7280"
	pale      = "#9ca3af"
	blue      = "#1d4ed8"
	lightBlue = "#38bdf8"
	red       = "#b91c1c"
)

// picture builds an SVG image.
type picture struct{ strings.Builder }

func (p *picture) add(format string, a ...any) { fmt.Fprintf(p, format+"\n", a...) }

// text draws a label, which is anchored at its start, its middle or its end.
func (p *picture) text(x, y float64, anchor, colour, format string, a ...any) {
	p.add(`<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s">%s</text>`, x, y, anchor, colour,
		fmt.Sprintf(format, a...))
}

func (p *picture) title(x, y float64, name, subtitle string) {
	p.add(`<text x="%.0f" y="%.0f" font-size="16"><tspan font-weight="600">%s</tspan> `+
		`<tspan fill="%s" font-size="13">%s</tspan></text>`, x, y, name, grey, subtitle)
}

func (p *picture) bar(x1, x2, y float64, colour string) {
	p.add(`<rect x="%.1f" y="%.1f" width="%.1f" height="12" rx="2" fill="%s"/>`, x1, y-6, max(x2-x1, 3), colour)
}

// gridLine draws a vertical line.
func (p *picture) gridLine(x, y1, y2 float64) {
	p.add(`<path d="M%.1f %.1fV%.1f" stroke="#e5e7eb"/>`, x, y1, y2)
}

// point is a position in pixels.
type point struct{ x, y float64 }

// curve draws a line through points.
func (p *picture) curve(colour string, points []point) {
	var coordinates []string
	for _, at := range points {
		coordinates = append(coordinates, fmt.Sprintf("%.1f,%.1f", at.x, at.y))
	}
	p.add(`<polyline points="%s" fill="none" stroke="%s" stroke-width="2.5" stroke-linejoin="round"/>`,
		strings.Join(coordinates, " "), colour)
}
