package load

import (
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/guest/ledger/chain"
)

const testAgain = 100 * time.Millisecond

// udpFlow returns a function that makes one request and reports its latency. The ledger needs the given time for each
// datagram, and the network loses all that are sent before lostUntil.
func udpFlow(t *testing.T, perDatagram time.Duration, lostUntil time.Time) (ask func() time.Duration) {
	client, ledger := net.Pipe()
	t.Cleanup(func() {
		client.Close()
		time.Sleep(perDatagram)
	})

	backlog := make(chan uint64, 1<<16)
	go func() {
		defer close(backlog)
		for {
			var number uint64
			if _, err := fmt.Fscanln(ledger, &number); err != nil {
				return
			}
			if !time.Now().Before(lostUntil) {
				backlog <- number
			}
		}
	}()
	go func() {
		for number := range backlog {
			time.Sleep(perDatagram)
			if _, err := fmt.Fprintln(ledger, chain.Reply{Client: "a", Number: number, Sequence: number}.Line()); err != nil {
				return
			}
		}
	}()

	f := &flow{load: &Load{Options: Options{Again: testAgain, Patience: time.Minute}}}
	exchange := f.overUDP(client)
	return func() time.Duration {
		f.number++
		began := time.Now()
		_, err := exchange(fmt.Sprint(f.number))
		check.Must(t, err)
		return time.Since(began)
	}
}

// A guest that responds several times a second must not look silent.
func TestRepeatedRequestsDoNotFloodASlowGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ask := udpFlow(t, 2*testAgain, time.Time{})
		for i := range 50 {
			if latency := ask(); latency > 2*time.Second {
				t.Fatalf("request %d: got a latency of %v, want at most 2s", i+1, latency)
			}
		}
	})
}

// Backing off during an outage would make it look longer.
func TestLostRequestsAreRepeatedWithoutBackoff(t *testing.T) {
	for outage := time.Second; outage < 2*time.Second; outage += testAgain {
		synctest.Test(t, func(t *testing.T) {
			ask := udpFlow(t, 0, time.Now().Add(outage))
			if latency := ask(); latency < outage || latency > outage+2*testAgain {
				t.Errorf("got a latency of %v, want just over %v", latency, outage)
			}
		})
	}
}
