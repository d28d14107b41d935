package vnf

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// TestLogHasTheOrderOfTurns checks that a parallel run equals a sequential replay of its log. Each turn increments a
// counter, so each record must be one more than the previous one. In replay mode, the backup verifies that itself.
func TestLogHasTheOrderOfTurns(t *testing.T) {
	const workers, packets, requests = 4, 20_000, 2_000 // totals for all workers
	const turns = packets + requests
	for _, mode := range []Mode{Buffer, Replay} {
		t.Run(string(mode), func(t *testing.T) {
			var here, there counter
			var log inOrder
			master := newHost(t, &here,
				Config{Mode: mode, Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
					c, err := dialTLS(ctx, network, addr)
					log.Conn = c
					return &log, err
				}})

			backup := newHost(t, &there, Config{Mode: mode})
			protect(t, master, backup, 1)
			var all sync.WaitGroup
			for range workers {
				all.Go(func() {
					for i := range packets / workers {
						master.Handle([]byte{7})
						if i%(packets/requests) == 0 {
							if err := master.Do(func(t Turn) { here.Packet(t, []byte{7}) }); err != nil {
								t.Error(err)
								return
							}
						}
					}
				})
			}

			all.Wait()
			if got := here.all(t, master)[7]; got != turns {
				t.Errorf("got %d turns, want %d", got, turns)
			}
			if mode == Buffer && (log.err != nil || log.last != turns) { // the other mode also logs packets
				t.Errorf("the log ends with %d; %v", log.last, log.err)
			}

			backup.obey(t, Order{Generation: 2, Role: Master})
			backup.wait(t, 2, Serving)
			if got := there.all(t, backup)[7]; got != turns {
				t.Errorf("the backup has %d of %d", got, turns)
			}
		})
	}
}

// TestCopyWhileTurnsGoOn changes entries between the chunks of the initial copy, both before and after they have been
// copied.
func TestCopyWhileTurnsGoOn(t *testing.T) {
	var here, there struct{ numbers Table[uint32, uint64] }
	random := rand.New(rand.NewPCG(1, 2))
	change := func(t Turn) {
		for range 1000 {
			if k := random.Uint32N(20_000); random.IntN(3) == 0 {
				here.numbers.Delete(t, k)
			} else {
				here.numbers.Put(t, k, random.Uint64())
			}
		}
	}

	var master *host
	var pieces atomic.Int64
	var turning sync.Mutex // Keeps these unacknowledged turns from following the last acknowledged one.
	copied := false
	master = newHost(t, &here, Config{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dialTLS(ctx, network, addr)
		return beforeWrite{c, func() {
			turning.Lock()
			defer turning.Unlock()
			if pieces.Add(1); !copied {
				_ = master.runTurn(change, make(chan error, 1)) // does not wait for the pending write
			}
		}}, err
	}})

	backup := newHost(t, &there, Config{})
	master.obey(t, Order{Generation: 1, Role: Master})
	for range 30 {
		master.do(t, change)
	}

	protect(t, master, backup, 2)
	turning.Lock()
	copied = true
	turning.Unlock()
	master.do(t, change)
	backup.obey(t, Order{Generation: 3, Role: Master})
	backup.wait(t, 3, Serving)
	if n := pieces.Load(); n < 10 {
		t.Errorf("the copy had %d pieces", n)
	}

	for k := range uint32(20_000) {
		if a, b := here.numbers.entries[k].value, there.numbers.entries[k].value; a != b {
			t.Fatalf("entry %d of %d is %d here and %d there", k, len(here.numbers.entries), a, b)
		}
	}
}

type beforeWrite struct {
	net.Conn
	do func()
}

func (c beforeWrite) Write(p []byte) (int, error) {
	c.do()
	return c.Conn.Write(p)
}

// inOrder checks the log on its way to the backup.
type inOrder struct {
	net.Conn
	last uint64
	err  error
}

func (c *inOrder) Write(log []byte) (int, error) {
	for in := newRecordReader(bytes.NewReader(log)); ; {
		kind, body, err := in.next()
		if err != nil {
			return c.Conn.Write(log)
		}
		if kind == recordChanges && len(body) > 0 {
			n := binary.LittleEndian.Uint64(body[3:]) // after the table, the operation and the key
			if n != c.last+1 && c.err == nil {
				c.err = fmt.Errorf("the log has %d after %d", n, c.last)
			}
			c.last = n
		}
	}
}
