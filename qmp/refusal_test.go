package qmp_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/hamgr/hamgr/qmp"
)

func TestUnknownCommandIsNoOrdinaryRefusal(t *testing.T) {
	unknown := fmt.Errorf("wrapped: %w", &qmp.CommandError{Class: "CommandNotFound"})
	refused := fmt.Errorf("wrapped: %w", &qmp.CommandError{Class: "GenericError"})
	for err, ignored := range map[error]bool{unknown: false, refused: true, io.EOF: false} {
		if got := qmp.UnlessRefused(err); (got == nil) != ignored {
			t.Errorf("got %v for %#v, want it ignored = %v", got, err, ignored)
		}
	}
	if !errors.Is(unknown, qmp.ErrUnknownCommand) || errors.Is(unknown, io.EOF) {
		t.Error("an unknown command must match ErrUnknownCommand, and nothing else")
	}
}
