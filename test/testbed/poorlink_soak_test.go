//go:build soak

package testbed

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/lab"
)

// TestPoorLinkCostsNoReplica changes the link under three guests. On each link, g1 fills 40 MiB of its memory, and a guest
// in each mode writes to its disk as fast as it can. In the end, the one in buffer mode keeps more writes in flight than its
// checkpoints can carry. g1 gets a new session on a slower link, because an idle session cannot measure the change.
func TestPoorLinkCostsNoReplica(t *testing.T) {
	const span = 16 << 20
	links := []lab.Link{
		{Mbit: 1000, RoundTrip: 10 * time.Millisecond, LossPercent: 0.1},
		{Mbit: 1000, RoundTrip: 10 * time.Millisecond, LossPercent: 1},
		{Mbit: 100, RoundTrip: 10 * time.Millisecond, LossPercent: 1},
		{Mbit: 50, RoundTrip: 10 * time.Millisecond, LossPercent: 1},
		{Mbit: 1000, RoundTrip: 60 * time.Millisecond},
		{Mbit: 1000, RoundTrip: 120 * time.Millisecond},
	}
	b := own(t, Options{Hosts: 3, Config: saturatedHosts + "second_path_fallback: false\n"}, 3)
	must(t, b.StartGuest(t.Context(), "h1", 192))
	must(t, b.Host("h1").Shape(links[0]))
	status := func(name string) apiv1.ProtectionStatus {
		s, err := b.Status(t.Context(), "h3")
		must(t, err)
		p, _ := s.Guest(name)
		return p
	}
	generations := map[string]uint64{}
	protectOnH2 := func(name string, mode core.Mode) {
		tell(t, b, "h1", "protect", name, "--mode", string(mode), "--backup", "h2")
		await(t, b, name+" is protected", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			p, _ := s.Guest(name)
			generations[name] = p.Generation
			return p.Phase == core.Protected
		})
	}
	wantSameReplica := func(name, what string) {
		t.Helper()
		if status(name).Generation != generations[name] {
			t.Fatalf("%s has cost the replica:\n%s", what, order(t, b, "h3", "events"))
		}
	}

	protectOnH2("g1", core.Buffer)
	writers, guests := []string{string(core.ModeRestart), string(core.Buffer)}, map[string]*diskload.Client{}
	for i, name := range writers {
		image := "/var/log/lab/" + name + ".raw"
		must(t, diskload.Fill(b.PathOn("h1", image), 1, span, 0))
		guest, err := b.StartLoadGuest(t.Context(), "h1", diskload.Guest{Name: name, Number: byte(150 + i), Disks: []string{image}})
		must(t, err)
		t.Cleanup(func() { guest.Close() })
		guests[name] = guest
		protectOnH2(name, core.Mode(name))
	}

	stream := diskload.Load{Span: span, Size: 1 << 20, Sequential: true, Depth: 16, Duration: 3 * time.Second}
	for i, link := range links {
		must(t, b.Host("h1").Shape(link))
		t.Logf("%+v", link)
		if i > 0 && link.Mbit < links[i-1].Mbit {
			wantSameReplica("g1", "a slower link")
			tell(t, b, "h1", "unprotect", "g1")
			protectOnH2("g1", core.Buffer)
		}
		t.Logf("g1 has filled its memory in %v", burstOfMemory(t, b))
		wantSameReplica("g1", "filling the memory")

		stream := stream
		for _, name := range writers {
			for _, load := range []namedLoad{
				{fmt.Sprintf("a stream at depth %d", stream.Depth), stream},
				{"round trips", diskload.Load{Span: span, Flush: true, RoundTrip: true, Duration: time.Second}},
			} {
				what := fmt.Sprintf("%s in %s mode", load.name, name)
				r, err := guests[name].Run(t.Context(), load.Load)
				must(t, err)
				t.Logf("%s: %.1f a second, silent for %v", what, r.PerSecond(), r.Silence.Round(time.Millisecond))
				wantSameReplica(name, what)
				if load.Sequential { // Buffer mode gets a third of a second of the link, which restart mode has measured.
					stream.Depth = min(int(r.PerSecond()/3)+1, stream.Depth)
				}
			}
		}
	}

	must(t, b.Host("h1").Shape(lab.Link{Mbit: 100, RoundTrip: 10 * time.Millisecond, LossPercent: 1}))
	stream.Duration = 0
	run := guests[writers[0]].Start(t.Context(), stream)
	await(t, b, "the status blames the loss", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		p, _ := s.Guest(writers[0])
		return p.Stats != nil && p.Stats.Bottleneck == apiv1.BottleneckPacketLoss
	})
	_, err := run.Stop()
	must(t, err)
	for name := range generations {
		wantSameReplica(name, "another guest's load")
	}

	must(t, b.Host("h1").Shape(lab.Link{Mbit: 50, RoundTrip: 10 * time.Millisecond, LossPercent: 1}))
	stream.Duration = 4 * time.Second
	for stream.Depth = 4; stream.Depth <= 16 && status(writers[1]).Generation == generations[writers[1]]; stream.Depth *= 2 {
		r, err := guests[writers[1]].Run(t.Context(), stream)
		must(t, err)
		if t.Logf("depth %d in buffer mode: silent for %v", stream.Depth, r.Silence.Round(time.Millisecond)); r.Silence > 5*time.Second {
			t.Error("the guest was silent beyond the five-second limit")
		}
	}
	events := order(t, b, "h3", "events")
	if t.Log(events); !strings.Contains(events, "restart mode avoids") {
		t.Error("no event names the writes in flight")
	}
}

// TestLongerRoundTripAfterLossesCostsNoReplica lets g1 fill 40 MiB of its memory before and after the round trip grows
// to 60 ms, from 10 ms unless stated.
func TestLongerRoundTripAfterLossesCostsNoReplica(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after lab.Link
	}{
		{"faster", lab.Link{Mbit: 100, LossPercent: 1}, lab.Link{Mbit: 1000}},
		{"faster, without earlier losses", lab.Link{Mbit: 100}, lab.Link{Mbit: 1000}},
		{"the same rate and loss", lab.Link{Mbit: 200, LossPercent: 0.1}, lab.Link{Mbit: 200, LossPercent: 0.1}},
		{"the same rate", lab.Link{Mbit: 200, LossPercent: 0.1}, lab.Link{Mbit: 200}},
		{"the same rate, without earlier losses", lab.Link{Mbit: 200}, lab.Link{Mbit: 200}},
		{"near", lab.Link{Mbit: 1000, LossPercent: 0.1, RoundTrip: 2 * time.Millisecond}, lab.Link{Mbit: 1000}},
		{"near, with more loss", lab.Link{Mbit: 1000, LossPercent: 1, RoundTrip: time.Millisecond}, lab.Link{Mbit: 1000}},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.before.RoundTrip, c.after.RoundTrip = cmp.Or(c.before.RoundTrip, 10*time.Millisecond), 60*time.Millisecond
			b := own(t, Options{Hosts: 3, Config: saturatedHosts + "second_path_fallback: false\n"}, 3)
			must(t, b.StartGuest(t.Context(), "h1", 192))
			must(t, b.Host("h1").Shape(c.before))
			protect(t, b, "--backup", "h2")
			first := protectedNow(t, b).Generation
			for _, link := range []lab.Link{c.before, c.after} {
				must(t, b.Host("h1").Shape(link))
				time.Sleep(time.Second) // The guest is idle when its link changes.
				took := burstOfMemory(t, b)
				connection, err := b.Run(t.Context(), "h1", `ss -tin | grep 'bytes_sent:[0-9]\{8\}' |
					grep -o ' bbr \|cubic \| rtt:[0-9]*\| cwnd:[0-9]*\| ssthresh:[0-9]*' | xargs`)
				t.Logf("%+v: %v, %s %v", link, took, strings.TrimSpace(connection), err)
				s, err := b.Status(t.Context(), "h3")
				must(t, err)
				if p, _ := s.Guest("g1"); p.Generation != first {
					t.Fatalf("filling the memory has cost the replica:\n%s", order(t, b, "h3", "events"))
				}
			}
		})
	}
}

// burstOfMemory lets g1 fill and free 40 MiB, and returns how long that took.
func burstOfMemory(t *testing.T, b *Bed) time.Duration {
	t.Helper()
	began := time.Now()
	for _, path := range []string{"/alloc?mb=40", "/alloc?mb=0"} {
		_, err := b.Memory(t.Context(), path)
		must(t, err)
	}
	return time.Since(began).Round(time.Millisecond)
}
