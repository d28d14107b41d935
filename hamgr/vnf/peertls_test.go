package vnf

import (
	"net"
	"testing"
	"time"
)

// TestStrangers checks that only the peer that hamgr has named can read or write the log.
func TestStrangers(t *testing.T) {
	var sides [3]*peerTLS
	for i := range sides {
		var err error
		if sides[i], err = newPeerTLS(); err != nil {
			t.Fatal(err)
		}
	}
	here, there, stranger := sides[0], sides[1], sides[2]
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	backup := &host{addr: tcp.Addr().String(), reports: make(chan Report, 100)}
	backup.Function = New(new(bag), Config{
		Listener: there.listener(tcp), Report: func(r Report) { backup.reports <- r },
	})
	t.Cleanup(backup.Close)
	backup.obey(t, Order{Generation: 1, Role: Backup})

	tries := func(who, knows *peerTLS, meets string) bool {
		t.Helper()
		there.setPeer(meets)
		who.setPeer(knows.own)
		reports := make(chan Report, 100)
		f := New(new(bag), Config{Dial: who.dial, Report: func(r Report) { reports <- r }})
		defer f.Close()
		must(t, f.Obey(Order{Generation: 1, Role: Master, Backup: backup.addr}))
		for {
			select {
			case r := <-reports:
				if r.Event != Serving {
					return r.Event == Copied
				}
			case <-time.After(limit):
				t.Fatal("nothing is reported")
			}
		}
	}
	if tries(stranger, there, here.own) {
		t.Error("a stranger has written the log")
	}
	if tries(stranger, there, "") {
		t.Error("a stranger has written the log of a side that waits for nobody")
	}
	if !tries(here, there, here.own) {
		t.Error("the other side of the function is refused")
	}
}
