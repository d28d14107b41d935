package api

import (
	"strings"
	"unicode"
)

// describe returns the event as text for operators. by is the user who sent it.
func (e hostEvent) describe(by string) string {
	text := e.Type
	if e.Over {
		text += " is over"
	}
	if e.Monitor != "" {
		text += " from " + e.Monitor
	}
	text += " (" + by + ")"
	if cause := []rune(printable(strings.Join(strings.Fields(e.cause), " "))); len(cause) > 0 {
		text += ": " + string(cause[:min(len(cause), maxEventCause)])
	}
	return text
}

// printable removes the characters that could manipulate a terminal.
func printable(text string) string {
	return strings.Map(func(c rune) rune {
		if c == unicode.ReplacementChar || !unicode.IsPrint(c) {
			return -1
		}
		return c
	}, text)
}
