package command

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/term"
)

// CanRedraw reports whether w is a terminal that can overwrite lines and clear the screen.
func CanRedraw(w io.Writer) bool {
	return IsTerminal(w) && os.Getenv("TERM") != "dumb"
}

// IsTerminal reports whether a reader or writer is a terminal.
func IsTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = Unfiltered(w)
	}
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// terminalWidth returns the number of columns of w, or 0 if w is not a terminal or has no known size.
func terminalWidth(w io.Writer) (columns int) {
	if IsTerminal(w) {
		columns, _, _ = term.GetSize(int(Unfiltered(w).(*os.File).Fd()))
	}
	return columns
}

// overwriteLine replaces the current line of a terminal.
func overwriteLine(w io.Writer, text string) { fmt.Fprint(Unfiltered(w), "\r", SingleLine(text)) }
