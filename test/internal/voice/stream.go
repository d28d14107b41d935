// Package voice makes telephone calls, and measures their audio by the caller's clock.
package voice

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/internal/wait"
)

// The audio is G.711 in RTP packets.
const (
	// Frame is the length of the audio in one packet.
	Frame = 20 * time.Millisecond

	headerSize   = 12
	frameSamples = 160
	// PacketSize is the length of a packet in bytes.
	PacketSize = headerSize + frameSamples
)

// Speak passes a packet to send for each Frame, until ctx ends or send fails. Like a PBX, it catches up after a delay,
// so it loses audio only while its clock stands still.
func Speak(ctx context.Context, send func(packet []byte) error) error {
	const version, source = 2 << 6, 1
	began := time.Now()
	for n := 0; wait.Sleep(ctx, time.Duration(n)*Frame-time.Since(began)) == nil; n++ {
		packet := make([]byte, PacketSize)
		packet[0] = version
		binary.BigEndian.PutUint16(packet[2:], uint16(n))
		binary.BigEndian.PutUint32(packet[4:], uint32(n*frameSamples))
		binary.BigEndian.PutUint32(packet[8:], source)
		if err := send(packet); err != nil {
			return err
		}
	}
	return nil
}

// Packet says when an RTP packet was sent or received.
type Packet struct {
	Sequence uint16
	At       time.Time
}

// Stream speaks on a connection, and records the packets in both directions. The sequence numbers suffice for 20
// minutes.
type Stream struct {
	conn    net.Conn
	stop    context.CancelFunc
	running sync.WaitGroup

	mu          sync.Mutex
	sent, heard []Packet
	err         error // the first one
}

// NewStream starts a stream. Close also closes the connection.
func NewStream(ctx context.Context, conn net.Conn) *Stream {
	s := &Stream{conn: conn}
	ctx, s.stop = context.WithCancel(ctx)
	s.running.Go(func() { s.fail(Speak(ctx, s.send)) })
	s.running.Go(func() { s.fail(s.listen()) })
	return s
}

// Close ends the stream, and returns the error that has interrupted it before, if any.
func (s *Stream) Close() error {
	s.mu.Lock()
	err := s.err
	s.mu.Unlock()

	s.stop()
	s.conn.Close()
	s.running.Wait()
	return err
}

func (s *Stream) send(packet []byte) error {
	s.record(&s.sent, packet)
	_, err := s.conn.Write(packet)
	return err
}

func (s *Stream) listen() error {
	packet := make([]byte, PacketSize+1)
	for {
		n, err := s.conn.Read(packet)
		if err != nil {
			return err
		}
		if n == PacketSize {
			s.record(&s.heard, packet)
		}
	}
}

func (s *Stream) record(list *[]Packet, packet []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*list = append(*list, Packet{binary.BigEndian.Uint16(packet[2:]), time.Now()})
}

func (s *Stream) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
}

// Heard returns the packets that have arrived after a time. It omits repeated packets, as a phone does.
func (s *Stream) Heard(after time.Time) (audio Audio) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := map[uint16]bool{}
	for _, p := range s.heard {
		if !seen[p.Sequence] && p.At.After(after) {
			audio = append(audio, p)
		}
		seen[p.Sequence] = true
	}
	return audio
}

// RoundTrips is for a peer that echoes the audio. It returns the round trips of the packets that were sent in a period,
// and the number of those that have not returned yet.
func (s *Stream) RoundTrips(from, to time.Time) (trips []time.Duration, missing int) {
	heard := s.Heard(from)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sent := range s.sent {
		if !sent.At.After(from) || sent.At.After(to) {
			continue
		}
		if i := slices.IndexFunc(heard, func(p Packet) bool { return p.Sequence == sent.Sequence }); i >= 0 {
			trips = append(trips, heard[i].At.Sub(sent.At))
		} else {
			missing++
		}
	}
	return trips, missing
}

// Audio is a list of packets in the order of their arrival.
type Audio []Packet

// Length returns the time that it takes to play the audio.
func (a Audio) Length() time.Duration { return time.Duration(len(a)) * Frame }

// LongestGap returns the longest time between two packets.
func (a Audio) LongestGap() (gap time.Duration) {
	for i := 1; i < len(a); i++ {
		gap = max(gap, a[i].At.Sub(a[i-1].At))
	}
	return gap
}
