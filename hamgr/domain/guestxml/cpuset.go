package guestxml

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

func union(sets []string) (all []uint) {
	for _, set := range sets {
		all = append(all, ParseSet(set)...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// maxSetMember is the highest CPU or node number that libvirt accepts.
const maxSetMember = 16383

// ParseSet returns the members of a set of CPUs or nodes such as "0-3,^2,5", in ascending order. It skips the parts
// that are malformed.
func ParseSet(text string) (members []uint) {
	var included []bool
	for part := range strings.SplitSeq(text, ",") {
		part, excluded := strings.CutPrefix(strings.TrimSpace(part), "^")
		from, to, _ := strings.Cut(part, "-")
		first, firstErr := strconv.Atoi(from)
		last, lastErr := strconv.Atoi(cmp.Or(to, from))
		if firstErr != nil || lastErr != nil || last > maxSetMember {
			continue
		}
		included = append(included, make([]bool, max(0, last+1-len(included)))...)
		for n := first; n <= last; n++ {
			included[n] = !excluded
		}
	}
	for n, is := range included {
		if is {
			members = append(members, uint(n))
		}
	}
	return members
}
