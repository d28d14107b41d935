// Package typo measures how close a mistyped name is to a known one.
package typo

import "strings"

// Distance counts the insertions, deletions, substitutions and swaps of adjacent characters that turn one text into the
// other. It ignores case.
func Distance(typed, known string) int {
	a, b := []rune(strings.ToLower(typed)), []rune(strings.ToLower(known))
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
