package move

import (
	"io"
	"strings"
	"testing"

	"github.com/creack/pty"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/commandtest"
)

func TestMoveWithoutAPlanAsksNothingAboutOtherGuests(t *testing.T) {
	person, tty, err := pty.Open()
	check.Must(t, err)
	defer person.Close()
	defer tty.Close()
	_, err = io.WriteString(person, "n\n")
	check.Must(t, err)

	s := commandtest.LargeGuest(func(*apiv1.ProtectionStatus) {})
	s.Nodes[2].RunID = "h3/8"
	other := s.Protections[0]
	other.Domain, other.Mode = "db1", core.ModeRestart
	s.Protections = append(s.Protections, other)

	a := &app{&command.App{URL: newNode(t).URL, ErrOut: &strings.Builder{}}}
	cmd := a.move()
	cmd.SetContext(t.Context())
	cmd.SetIn(tty)
	cmd.SetErr(tty)
	if _, err := a.confirmMove(cmd, s, apiv1.Work{Move: "web1"}, core.Harm{}); err != nil {
		t.Errorf("got %v, want no question to decline", err)
	}
}
