package alarm

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestAlarmsOfDevices(t *testing.T) {
	for kind, typ := range map[core.PartKind]string{
		core.StoragePart: Storage, core.StatePart: StateDisk, core.NetworkPart: GuestNetwork,
	} {
		t.Run(typ, func(t *testing.T) {
			s := newAgreed(t).State().Clone()
			host := s.Protections["web1"].Primary
			parts := []core.PartRecord{
				{Part: core.Part{Kind: kind, Name: "a", Device: "one", Health: core.HealthStalled,
					Guests: []string{"web1"}}},
				{Part: core.Part{Kind: kind, Name: "b", Device: "two", Health: core.HealthFailed}},
			}
			s.Parts = map[string][]core.PartRecord{host: parts}
			l := newLeader(s, nil, func(string) bool { return true }, slog.New(slog.DiscardHandler))
			id := typ + "/" + host + "/one"
			wantCause := func(want string) {
				t.Helper()
				s.Index++
				l.follow(s)
				if got := l.active[id].Cause; !strings.Contains(got, want) {
					t.Fatalf("got the alarms %v, want %s with %q", l.lasting(), id, want)
				}
			}
			wantCause("is stalled; it affects web1")
			parts[0].Health = core.HealthFailed
			wantCause("has failed; it affects web1")
			delete(s.Protections, "web1") // That is no reason to notify anybody again.
			wantCause("has failed; it affects web1")

			n := l.active[id]
			for stage, want := range map[Stage]string{Begins: "down", Ends: "up"} {
				n.Stage = stage
				got, _ := doctor(n, destination{}).(Alarm)
				if got.Details["status"] != want || got.Details["target"] != "one" {
					t.Errorf("Doctor got %+v, want the status %s for the device", got, want)
				}
			}

			parts[0].Health = core.HealthOK
			s.Index++
			l.follow(s)
			if got := l.lasting(); len(got) != 1 || got[0].Target != "two" {
				t.Errorf("got the alarms %v, want only that of the other device", got)
			}
		})
	}
}

func TestOtherNodesSeeANetworkFaultBeforeItsDelivery(t *testing.T) {
	c := newAgreed(t)
	l, s := queued(c, func(string) bool { return true })
	want := core.Unfit{Node: "h1", Why: "the management network is down"}
	l.network = func() ([]core.Unfit, bool) { return []core.Unfit{want}, true }
	l.follow(c.State())
	for _, when := range []string{"before", "after"} {
		c.note(l.memo(c.State()))
		if got := NetworkFaults(c.State()); len(got) != 1 || got[0] != want {
			t.Errorf("%s the delivery: got %v, want %v", when, got, want)
		}
		texts(s)
	}
}

func TestNextLeaderDoesNotRepeatTheAlarmOfADevice(t *testing.T) {
	for name, edit := range map[string]func(*memo){
		"reworded":     func(m *memo) { m.Lasting[0].Cause = "reworded" },
		"older leader": func(m *memo) { m.Lasting[0].Cause, m.Faults = m.Lasting[0].fault+"; it affects db", nil },
	} {
		c := newAgreed(t)
		elect := func() *leader {
			s, part := c.State(), core.Part{Kind: core.StoragePart, Name: "a", Health: core.HealthFailed}
			s.Parts = map[string][]core.PartRecord{"h1": {{Part: part}}}
			return newLeader(s, nil, func(string) bool { return true }, slog.New(slog.DiscardHandler))
		}
		m := elect().memo(c.State())
		edit(&m)
		c.note(m)
		if got, want := elect().lasting()[0].Cause, m.Lasting[0].Cause; got != want {
			t.Errorf("%s: got the new alarm %q, want %q to stay", name, got, want)
		}
	}
}
