package command

import (
	"strings"
	"testing"
)

func TestFailureToListWhatStaysBehindIsAWarning(t *testing.T) {
	var out strings.Builder
	a := &App{ClientOnly: true, ErrOut: &out}
	a.WarnAboutLeftBehind(a.LeftBehind(t.Context(), "", "h1"))
	if want := "stay on h1: the address of the cluster is not set"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q in it", &out, want)
	}
}
