// Package safetext makes untrusted text safe to store and to display. Text is untrusted when it comes from a guest,
// a monitor, a user or another program: it can be very long, and it can contain terminal escape sequences. The
// package also hides the secrets in URLs.
//
// The package has no goroutines and imports nothing from hamgr.
package safetext

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// MaxForeign is the limit in bytes for a fragment that hamgr quotes in a message, such as a guest agent's error.
	MaxForeign = 300
	// MaxCause is the limit in bytes for a complete message that is stored in the cluster state.
	MaxCause = 2000

	ellipsis = "..."
)

// Line returns text as a single line of at most limit bytes. It replaces each line break and tab with a space, and
// each control character, invisible formatting character and invalid byte with a question mark. Truncated text ends
// with "...". Text that needs none of these changes is returned as it is, so Line is idempotent.
func Line(text string, limit int) string {
	var out strings.Builder
	for _, r := range text {
		out.WriteRune(printable(r))
		if out.Len() > limit {
			return truncate(out.String(), limit)
		}
	}
	return out.String()
}

// Block is like Line, but keeps newlines and tabs and has no length limit. Use it for output to a terminal.
func Block(text string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return r
		}
		return printable(r)
	}, text)
}

func printable(r rune) rune {
	switch {
	case r == utf8.RuneError:
		return '?'
	case unicode.IsGraphic(r):
		return r
	case unicode.IsSpace(r):
		return ' '
	}
	return '?'
}

// truncate shortens text, which must be longer than limit, without splitting a character.
func truncate(text string, limit int) string {
	if limit < len(ellipsis) {
		return ""
	}
	end := limit - len(ellipsis)
	for !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + ellipsis
}
