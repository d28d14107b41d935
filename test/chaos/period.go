package main

import (
	"slices"
	"time"
)

type period struct{ from, until time.Time }

// without returns the length of the part of p that none of the others covers. They must be sorted by their start.
func (p period) without(others []period) (length time.Duration) {
	for _, o := range others {
		length += max(0, earlier(o.from, p.until).Sub(p.from))
		p.from = later(p.from, o.until)
	}
	return length + max(0, p.until.Sub(p.from))
}

func (p period) length() time.Duration { return p.until.Sub(p.from) }

// covered returns the length of the part of p that any of the others covers.
func (p period) covered(others []period) time.Duration {
	slices.SortFunc(others, func(a, b period) int { return a.from.Compare(b.from) })
	return p.length() - p.without(others)
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
