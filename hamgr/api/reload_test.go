package api

import (
	"testing"
	"time"
)

func TestCheckWarnsOfSettings(t *testing.T) {
	if got := (&Server{Epoch: time.Hour}).settingWarnings(); len(got) != 1 || !got[0].OK || got[0].Advice == "" {
		t.Errorf("got %+v, want one warning", got)
	}
}
