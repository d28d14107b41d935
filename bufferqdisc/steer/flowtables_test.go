package steer

import (
	"testing"
	"time"
)

// TestAnswers checks that new flows are counted by whether the guest responds to them. Flows that the guest opens
// itself are not counted.
func TestAnswers(t *testing.T) {
	w := watch(t, nil)
	for port := range uint16(3) {
		w.want("a connection", "stays", testPacket(client, server, 6, tcp(1000+2*port, 80, syn)...))
		w.want("a datagram", "stays", testPacket(client, server, 17, udp(1000+2*port, 53)...))
	}
	w.from(back(testPacket(client, server, 6, tcp(1000, 80, syn|ack)...)))
	w.from(testPacket(server, client, 17, udp(2000, 53)...))
	if taken, refused, err := w.Answers(time.Minute); taken+refused != 0 || err != nil {
		t.Errorf("got %d taken and %d refused flows, %v, want none yet", taken, refused, err)
	}
	flows := map[flowKey]record{}
	must(t, w.records(func(n flowKey, r record, _ bool) {
		r.Began -= 5
		flows[n] = r
	}))
	for n, r := range flows {
		must(t, w.maps.young.Put(n, r))
	}
	if taken, refused, err := w.Answers(time.Minute); taken != 1 || refused != 5 || err != nil {
		t.Errorf("got %d taken and %d refused flows, %v, want 1 and 5", taken, refused, err)
	}

	// A restored guest has served its flows on another host, and may not have sent anything here yet.
	list, err := w.Flows(time.Minute)
	must(t, err)
	backup := watch(t, nil)
	must(t, backup.Know(list, 0))
	if _, refused, err := backup.Answers(time.Minute); len(list) == 0 || refused != 0 || err != nil {
		t.Errorf("after a failover %d of %d count as refused, %v", refused, len(list), err)
	}
}
