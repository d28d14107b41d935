package steer

import (
	"encoding/json"
	"net/netip"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestKnownInJSON checks that a flow survives its encoding, and that the encoding is short.
func TestKnownInJSON(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		k := Known{
			Flow: Flow{Proto: rapid.Byte().Draw(t, "proto"), Ends: ends.Draw(t, "ends")},
			Idle: time.Duration(rapid.IntRange(0, 1e9).Draw(t, "idle")) * time.Millisecond,
			Age:  time.Duration(rapid.IntRange(0, 1e9).Draw(t, "age")) * time.Second,
			Slot: rapid.Uint8Range(0, Slots-1).Draw(t, "slot"), Closed: rapid.Bool().Draw(t, "closed"),
			ByGuest: rapid.Bool().Draw(t, "by guest"),
		}
		text, err := json.Marshal(k)
		must(t, err)
		var got Known
		if err := json.Unmarshal(text, &got); err != nil || got != k {
			t.Fatalf("decoding %s: got %v, %v, want %v", text, got, err, k)
		}
		if k.Flow.key().flow() != k.Flow {
			t.Fatalf("%v became %v in the tables", k.Flow, k.Flow.key().flow())
		}
		if most := map[bool]int{true: 38, false: 70}[k.Ends[0].Addr().Is4()]; len(text) > most {
			t.Fatalf("got %d bytes, want at most %d", len(text), most)
		}
	})
}

// TestBadKnown checks that arbitrary input from another host is either parsed or rejected.
func TestBadKnown(t *testing.T) {
	whole, err := Known{Flow: Flow{Proto: 6,
		Ends: [2]netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:1"),
			netip.MustParseAddrPort("10.0.0.2:2")}}}.MarshalText()
	must(t, err)
	for n := range whole {
		if err := new(Known).UnmarshalText(whole[:n]); err == nil {
			t.Errorf("%d bytes of %d are taken", n, len(whole))
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		var k Known
		if k.UnmarshalText([]byte(rapid.StringMatching(`[A-Za-z0-9_-]{0,70}`).Draw(t, "text"))) == nil &&
			(k.Idle < 0 || k.Age < 0 || k.Slot >= Slots) {
			t.Fatalf("got %+v, want a valid slot and no negative times", k)
		}
	})
}
