package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/internal/voice"
)

// VoicePort is the guest's UDP port during a call.
const VoicePort = 10000

// VoiceRoundTrips speaks to an echo, and returns the round trip of each packet in milliseconds. A lost packet is an
// error.
func (c Client) VoiceRoundTrips(ctx context.Context) (milliseconds []float64, err error) {
	err = c.call(ctx, taskEcho, func(ctx context.Context, s *voice.Stream, began time.Time) error {
		ended := time.Now()
		var trips []time.Duration
		var missing int
		err := wait.Until(ctx, voice.Frame, func() bool {
			trips, missing = s.RoundTrips(began, ended)
			return missing == 0
		})
		if err != nil {
			return fmt.Errorf("%d voice packets have not returned: %w", missing, err)
		}
		for _, trip := range trips {
			milliseconds = append(milliseconds, float64(trip)/float64(time.Millisecond))
		}
		return nil
	})
	return milliseconds, err
}

// Announcement listens to audio that the guest's timer drives, and returns its length as a percentage of the real time.
func (c Client) Announcement(ctx context.Context) (percent float64, err error) {
	err = c.call(ctx, taskAnnounce, func(_ context.Context, s *voice.Stream, began time.Time) error {
		percent = 100 * s.Heard(began).Length().Seconds() / time.Since(began).Seconds()
		return nil
	})
	return percent, err
}

// call speaks for the duration of a measurement, and then evaluates the stream while the call continues.
func (c Client) call(ctx context.Context, task string, evaluate func(context.Context, *voice.Stream, time.Time) error) error {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	if _, err := c.startConfirmed(ctx, task, VoicePort); err != nil {
		return err
	}
	conn, err := c.DialUDP(ctx, strconv.Itoa(VoicePort))
	if err != nil {
		return err
	}

	s := voice.NewStream(ctx, conn)
	err = wait.Until(ctx, voice.Frame, func() bool { return s.Heard(time.Time{}).Length() >= warmUp })
	began := time.Now()
	if err = cmp.Or(err, wait.Sleep(ctx, c.Duration)); err == nil {
		err = evaluate(ctx, s, began)
	}
	return errors.Join(err, s.Close())
}

// answerCall serves a UDP port in the guest for as long as the task's connection is open.
func answerCall(conn net.Conn, port int, serve func(net.PacketConn) error) error {
	audio, err := net.ListenUDP("udp", &net.UDPAddr{Port: port})
	if err != nil {
		return err
	}
	served := make(chan error)
	go func() { served <- serve(audio) }()
	return errors.Join(repeat(conn, 0, nil), audio.Close(), <-served)
}

func echo(audio net.PacketConn) error {
	packet := make([]byte, voice.PacketSize)
	for {
		n, caller, err := audio.ReadFrom(packet)
		if err != nil {
			return err
		}
		if _, err := audio.WriteTo(packet[:n], caller); err != nil {
			return err
		}
	}
}

// announce speaks to the first caller until the socket is closed.
func announce(audio net.PacketConn) error {
	_, caller, err := audio.ReadFrom(make([]byte, voice.PacketSize))
	if err != nil {
		return err
	}
	return voice.Speak(context.Background(), func(packet []byte) error {
		_, err := audio.WriteTo(packet, caller)
		return err
	})
}
