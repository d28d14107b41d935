package command

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/term"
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

// overwriteLine replaces the current line of a terminal.
func overwriteLine(w io.Writer, text string) { fmt.Fprint(unfiltered(w), "\r", singleLine(text)) }
