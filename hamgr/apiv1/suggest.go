package apiv1

import "strings"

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
		d := editDistance([]rune(strings.ToLower(typed)), []rune(strings.ToLower(name)))
		if name != typed && d < bound {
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

// editDistance counts the insertions, deletions, substitutions and swaps of adjacent characters that turn a into b.
func editDistance(a, b []rune) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		d[i][0] = i
	}
	for j := range d[0] {
		d[0][j] = j
	}
	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			d[i][j] = min(d[i-1][j]+1, d[i][j-1]+1, d[i-1][j-1]+cost)
			if min(i, j) > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d[i][j] = min(d[i][j], d[i-2][j-2]+1)
			}
		}
	}
	return d[len(a)][len(b)]
}

// NoSuchHost returns the error for a host name that is not in the cluster.
func (s Status) NoSuchHost(name string) error {
	var names []string
	for _, n := range s.Nodes {
		names = append(names, n.Name)
	}
	advice := DidYouMean(name, names)
	if advice == "" {
		advice = "run hamgr node list to see the hosts"
	}
	return Failure(CodeNotFound, advice, "no host named %q", name)
}
