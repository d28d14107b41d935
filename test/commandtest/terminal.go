package commandtest

import (
	"io"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/test/check"
)

// InTerminal returns what write prints on a terminal of the given width.
func InTerminal(t *testing.T, columns uint16, write func(terminal io.Writer)) string {
	t.Helper()
	screen, terminal, err := pty.Open()
	check.Must(t, err)
	defer screen.Close()
	defer terminal.Close()
	check.Must(t, pty.Setsize(terminal, &pty.Winsize{Rows: 24, Cols: columns}))

	shown := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(screen) // It ends with an error when the terminal is closed.
		shown <- text
	}()
	write(terminal)
	check.Must(t, terminal.Close())
	return strings.ReplaceAll(string(check.Receive(t, shown, "the output of the terminal")), "\r\n", "\n")
}
