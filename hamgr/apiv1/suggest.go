package apiv1

import (
	"cmp"
	"strings"

	"github.com/hamgr/hamgr/internal/typo"
)

// maxNameLength bounds the work that a very long argument can cause in DidYouMean.
const maxNameLength = 256

// DidYouMean returns "did you mean NAME?" for the known name that is closest to a mistyped one. It returns an empty
// string if no name is close.
func DidYouMean(typed string, known []string) string {
	if len(typed) > maxNameLength {
		return ""
	}
	best, bound := "", 2
	if len(typed) >= 8 {
		bound = 3
	}
	for _, name := range known {
		if d := typo.Distance(typed, name); name != typed && d < bound {
			best, bound = name, d
		}
	}
	switch {
	case best == "":
		return ""
	case strings.EqualFold(best, typed):
		return "did you mean " + best + "? Names are case-sensitive."
	}
	return "did you mean " + best + "?"
}

// NoSuchHost returns the error for a host name that is not in the cluster.
func (s Status) NoSuchHost(name string) error {
	var names []string
	for _, n := range s.Nodes {
		names = append(names, n.Name)
	}
	advice := cmp.Or(DidYouMean(name, names), "run hamgr node list to see the hosts")
	return Failure(CodeNotFound, advice, "no host named %q", name)
}
