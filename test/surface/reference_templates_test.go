package main

import (
	"strings"
	"testing"
	"time"
)

func TestTemplateUnits(t *testing.T) {
	for want, got := range map[string]string{
		"1000 bytes":           sizeText(1000),
		"1536 KiB":             sizeText(3 << 19),
		"1024 GiB":             sizeText(1 << 40),
		"one day":              durationText(int64(24 * time.Hour)),
		"90 minutes":           durationText(int64(90 * time.Minute)),
		"250ms":                durationText(int64(250 * time.Millisecond)),
		"50 a second":          rateText(int64(20 * time.Millisecond)),
		"one every second":     rateText(int64(time.Second)),
		"one every 10 seconds": rateText(int64(10 * time.Second)),
		"0.8 Mbit/s":           mbitText(1e5),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestTemplateRejectsUnknownConstants checks that a renamed constant cannot become a zero in the manual.
func TestTemplateRejectsUnknownConstants(t *testing.T) {
	l := mustCollect(t)
	for _, name := range []string{
		"nowhere.limit", "storage.noSuchLimit", "hamgr/archive.manifestFile", "bufferqdisc/input.floodRates",
		"bufferqdisc/input.floodRates.noSuchField", "bufferqdisc/input.noSuchRates.guest",
	} {
		if got, err := l.sumOfConstants(name); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %d and error %v, want an error with that name", name, got, err)
		}
	}
}
