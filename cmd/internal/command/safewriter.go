package command

import (
	"io"
	"math"

	"github.com/hamgr/hamgr/internal/safetext"
)

// SafeWriter replaces control characters, so that text from guests, monitors and users cannot control the terminal.
// It also wraps long lines in a terminal, so each message must be written in one call.
type SafeWriter struct{ W io.Writer }

func (s SafeWriter) Write(p []byte) (int, error) {
	if _, err := io.WriteString(s.W, fit(safetext.Block(string(p)), terminalWidth(s.W))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Unfiltered returns the writer behind a SafeWriter.
func Unfiltered(w io.Writer) io.Writer {
	if safe, ok := w.(SafeWriter); ok {
		return safe.W
	}
	return w
}

// SingleLine makes text safe for one line of output, so that it cannot forge rows or columns.
func SingleLine(text string) string { return safetext.Line(text, math.MaxInt) }
