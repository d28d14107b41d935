package command

import (
	"fmt"
	"io"
	"math"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/hamgr/hamgr/internal/safetext"
)

// safeWriter replaces control characters, so that text from guests, monitors and users cannot control the terminal.
type safeWriter struct{ w io.Writer }

func (s safeWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(s.w, safetext.Block(string(p))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// unfiltered returns the writer behind a safeWriter.
func unfiltered(w io.Writer) io.Writer {
	if safe, ok := w.(safeWriter); ok {
		return safe.w
	}
	return w
}

// jsonWriter escapes the control and formatting characters that encoding/json passes through. The decoded values stay
// the same.
type jsonWriter struct{ w io.Writer }

func (j jsonWriter) Write(p []byte) (int, error) {
	var out strings.Builder
	for _, r := range string(p) {
		if r == '\n' || unicode.IsGraphic(r) {
			out.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	if _, err := io.WriteString(j.w, out.String()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// singleLine makes text safe for one line of output, so that it cannot forge rows or columns.
func singleLine(text string) string { return safetext.Line(text, math.MaxInt) }

// overwriteLine replaces the current line of a terminal.
func overwriteLine(w io.Writer, text string) { fmt.Fprint(unfiltered(w), "\r", singleLine(text)) }

// clearScreen clears the terminal before a --watch command prints its next update.
func (a *App) clearScreen(watch bool) {
	if watch && !a.JSON() && canRedraw(a.Out) {
		fmt.Fprint(a.Out, "\x1b[H\x1b[2J") // cursor home, erase display (ECMA-48 CUP and ED)
	}
}

// warnf prints a warning on standard error.
func (a *App) warnf(format string, args ...any) {
	fmt.Fprintln(a.ErrOut, "warning:", singleLine(a.withProgramName(localizeTimes(fmt.Sprintf(format, args...)))))
}
