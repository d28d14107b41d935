package command

import (
	"fmt"
	"slices"
)

// NewNarrator returns a function that prints a line of progress, unless that is empty or was printed recently.
func (a *App) NewNarrator() func(lines ...string) {
	var shown []string
	return func(lines ...string) {
		for _, line := range lines {
			if line != "" && !slices.Contains(shown, line) {
				fmt.Fprintln(a.ErrOut, LocalizeTimes(line))
				shown = append(shown[max(len(shown)-100, 0):], line)
			}
		}
	}
}
