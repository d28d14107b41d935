package command

import (
	"fmt"
	"io"
	"math"
	"os"

	"golang.org/x/term"

	"github.com/hamgr/hamgr/internal/safetext"
)

// canRedraw reports whether w is a terminal that can overwrite lines and clear the screen.
func canRedraw(w io.Writer) bool {
	return isTerminal(w) && os.Getenv("TERM") != "dumb"
}

func isTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = unfiltered(w)
	}
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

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

// overwriteLine replaces the current line of a terminal.
func overwriteLine(w io.Writer, text string) { fmt.Fprint(unfiltered(w), "\r", singleLine(text)) }

// clearScreen clears the terminal before a --watch command prints its next update.
func (a *App) clearScreen(watch bool) {
	if watch && !a.JSON() && canRedraw(a.Out) {
		fmt.Fprint(a.Out, "\x1b[H\x1b[2J") // cursor home, erase display (ECMA-48 CUP and ED)
	}
}
