package load

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// caller returns a client whose guest echoes the voice packets, but loses one in every period.
func caller(period int) Client {
	packets := 0
	return Client{
		Duration: 2 * time.Second,
		Dial:     responder(func(message string) []string { return map[string][]string{"\x00": {"0\n"}}[message] }),
		DialUDP: responder(func(packet string) []string {
			if packets++; packets%period == 0 {
				return nil
			}
			return []string{packet}
		}),
	}
}

func TestVoiceShowsDelayAndLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		trips, err := caller(1000).VoiceRoundTrips(t.Context())
		if err != nil || len(trips) < 99 || slices.Min(trips) != 5 || slices.Max(trips) != 5 {
			t.Errorf("got %v (%v), want 2 s of round trips of 5 ms", trips, err)
		}
		if _, err := caller(4).VoiceRoundTrips(t.Context()); err == nil {
			t.Error("got no error for lost packets")
		}
		if got, err := caller(4).Announcement(t.Context()); err != nil || got != 75 {
			t.Errorf("got %v%% of the announcement (%v), want 75%%", got, err)
		}
		time.Sleep(time.Second) // The servers finish their last responses.
	})
}
