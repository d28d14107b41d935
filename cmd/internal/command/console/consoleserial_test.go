package console

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// screen is a terminal that calls a function for each output of the guest.
type screen func(output []byte) error

func (s screen) Write(output []byte) (int, error) { return len(output), s(output) }

func TestEndOfASerialConsole(t *testing.T) {
	broken := errors.New("the terminal is gone")
	for name, c := range map[string]struct {
		onOutput func(keyboard *io.PipeWriter) error
		want     error
	}{
		"the input ends":   {onOutput: (*io.PipeWriter).Close},
		"the output fails": {func(*io.PipeWriter) error { return broken }, broken},
		"the user leaves": {onOutput: func(keyboard *io.PipeWriter) error {
			go keyboard.Write([]byte{consoleEscape})
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.Answers["POST /v1/protections/web1/console"] = []any{apiv1.Console{ID: "1", Node: "h1", Output: []byte("login:")}}
			keys, keyboard := io.Pipe()
			defer keys.Close()
			var shown string
			var notes strings.Builder
			a := &app{&command.App{ErrOut: &notes, Out: screen(func(output []byte) error {
				shown = string(output)
				return c.onOutput(keyboard)
			})}}
			remote := remoteConsole{client: client.NewClient(n.URL, nil), guest: "web1"}

			err := a.attachSerial(t.Context(), remote, keys)
			const note = "\r\n[connected to web1 on h1; press Ctrl-] to leave]\r\n"
			if !errors.Is(err, c.want) || shown != "login:" || notes.String() != note {
				t.Errorf("got %v, %q and %q, want %v after one connection", err, shown, &notes, c.want)
			}
		})
	}
}
