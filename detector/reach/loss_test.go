package reach

import (
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// lossyPath answers the probes for which passes returns true.
type lossyPath struct {
	net.Conn
	passes   func(size int) bool
	replies  [][]byte
	deadline time.Time
}

func (p *lossyPath) SetReadDeadline(t time.Time) error { p.deadline = t; return nil }

func (p *lossyPath) Write(b []byte) (int, error) {
	if p.passes(header4 + len(b)) {
		p.replies = append(p.replies, Answer(b, key))
	}
	return len(b), nil
}

func (p *lossyPath) Read(b []byte) (int, error) {
	if len(p.replies) == 0 {
		time.Sleep(time.Until(p.deadline))
		return 0, os.ErrDeadlineExceeded
	}
	n := copy(b, p.replies[0])
	p.replies = p.replies[1:]
	return n, nil
}

func TestLossIsNotAnMTU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 2))
		for _, mtu := range []int{100, 1450, 1500, 9000} {
			for loss := 0; loss <= 100; loss++ {
				path := &lossyPath{passes: func(size int) bool { return size <= mtu && random.IntN(100) >= loss }}
				p := prober{conn: path, key: key, header: header4, most: 9000}
				got, err := p.confirm(header4 + messageLength)
				if err == nil && got != mtu {
					t.Errorf("MTU %d with %d%% loss: got an MTU of %d", mtu, loss, got)
				}
				if err != nil && loss <= 10 && mtu > 100 {
					t.Errorf("MTU %d with %d%% loss: %v", mtu, loss, err)
				}
			}
		}
	})
}
