package status

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// The ways in which a guest can be down. guestState in the dashboard's words.js makes the same distinctions.
const (
	lost        = "lost"
	waiting     = "waiting"
	hostDown    = "on an unreachable host"
	startFailed = "failed to start"
	recovering  = "recovering"
)

// downGuests returns the guests that should be running and are not, with the way in which each is down.
func downGuests(s apiv1.Status) map[string]string {
	down, unreachable := map[string]string{}, map[string]bool{}
	for _, n := range s.Nodes {
		unreachable[n.Name] = n.State == "silent"
	}
	for _, p := range s.Problems {
		if p.Kind == "start-failed" {
			down[p.Guest] = startFailed
		}
	}
	for _, p := range s.Protections {
		switch {
		case p.Phase == core.Lost:
			down[p.Domain] = lost
		case p.Waiting != "":
			down[p.Domain] = waiting
		case p.Phase != core.Off && unreachable[p.Primary]:
			down[p.Domain] = hostDown
		case p.Phase == core.Recovering:
			down[p.Domain] = recovering
		}
	}
	return down
}

// showDown prints how many guests are down, if any are.
func showDown(w io.Writer, s apiv1.Status, down map[string]string) {
	if len(down) == 0 {
		return
	}
	count := map[string]int{}
	for _, way := range down {
		count[way]++
	}
	var parts []string
	for _, way := range []string{lost, waiting, hostDown, startFailed, recovering} {
		if count[way] > 0 {
			parts = append(parts, fmt.Sprint(count[way], " ", way))
		}
	}
	verb := "are"
	switch {
	case s.Leader == "" || s.Stale != nil: // This node may be the one that is cut off.
		verb = "may be"
	case count[hostDown] == len(down): // Only this node's link to their hosts may have failed.
		verb = "may be"
	case len(down) == 1:
		verb = "is"
	}
	fmt.Fprintf(w, "warning: %s %s down (%s)\n", command.Plural(len(down), "guest"), verb, strings.Join(parts, ", "))
}

// downFirst returns a copy of list that begins with the entries about guests that are down.
func downFirst[T any](list []T, down map[string]string, guest func(T) string) []T {
	isDown := func(entry T) bool { return down[guest(entry)] != "" }
	first := slices.DeleteFunc(slices.Clone(list), func(entry T) bool { return !isDown(entry) })
	return append(first, slices.DeleteFunc(slices.Clone(list), isDown)...)
}
