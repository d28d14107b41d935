package voice

import (
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestStreamNoticesLossAndIgnoresRepetition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay, lost = 3 * time.Millisecond, 4
		near, far := net.Pipe()
		began, s := time.Now(), NewStream(t.Context(), near)
		packet := make([]byte, PacketSize)
		for n := range 10 {
			far.Read(packet)
			time.Sleep(delay)
			far.Write(packet[:headerSize])
			if n != lost {
				far.Write(packet)
				far.Write(packet)
			}
		}
		far.Close()
		synctest.Wait()

		if got := s.Heard(began.Add(Frame)); got.Length() != 8*Frame || got.LongestGap() != 2*Frame {
			t.Errorf("got %v of audio and a gap of %v, want 8 frames and 2", got.Length(), got.LongestGap())
		}
		trips, missing := s.RoundTrips(began.Add(Frame), began.Add(5*Frame))
		if want := []time.Duration{delay, delay, delay}; !slices.Equal(trips, want) || missing != 1 {
			t.Errorf("got the round trips %v with %d missing, want %v with 1", trips, missing, want)
		}
		if err := s.Close(); !errors.Is(err, io.EOF) {
			t.Errorf("got %v, want the error that ended the stream", err)
		}
	})
}

func TestSpeakerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, sent := time.Now(), 0
		err := Speak(t.Context(), func([]byte) error {
			switch sent++; sent {
			case 1:
				time.Sleep(5 * Frame)
			case 11:
				return io.EOF
			}
			return nil
		})
		if took := time.Since(began); !errors.Is(err, io.EOF) || took != 10*Frame {
			t.Errorf("got %v after %v, want the sender's error after %v", err, took, 10*Frame)
		}
	})
}
