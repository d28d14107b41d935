package domain

import (
	"errors"
	"testing"
)

func TestDeprecatedHostStillWorks(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.Images = Images{Own: t.TempDir()}
	info, err := h.Inspect(t.Context(), "test")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Start(t.Context(), info.XML); !errors.Is(err, ErrBusy) {
		t.Errorf("start a running domain: got %v, want ErrBusy", err)
	}
}
