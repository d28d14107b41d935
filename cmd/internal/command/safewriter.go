package command

import (
	"io"
	"math"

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

// singleLine makes text safe for one line of output, so that it cannot forge rows or columns.
func singleLine(text string) string { return safetext.Line(text, math.MaxInt) }
