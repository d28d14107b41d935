package main

import (
	"time"

	"github.com/hamgr/hamgr/internal/catalogue"
)

// standingAt returns the entry of a story that was in effect at a time.
func standingAt(story []standing, at time.Time) (then standing) {
	for _, s := range story {
		if !s.Time.After(at) {
			then = s
		}
	}
	return then
}

func (s standing) roleOf(host string) catalogue.Role {
	switch host {
	case s.Primary:
		return primary
	case s.Backup:
		return backup
	}
	return other
}
