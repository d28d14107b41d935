package core

import (
	"strings"
	"testing"
	"time"
)

func offWithCompleteReplica(t *testing.T) *timelineCluster {
	c := newTimelineCluster(t, Buffer)
	c.do(Command{Kind: ShutDown}, Command{Kind: SpareFound, Spare: &Spare{Node: "h2", Complete: true}})
	return c
}

func (c *timelineCluster) requestStart() { c.do(c.StartCommand(c.guest(), "")) }

func (c *timelineCluster) loseStorageOfG1(host string) {
	g1 := []string{"g1"}
	c.do(Part{Kind: StoragePart, Name: "/ssd", Health: HealthFailed, Guests: g1, Replicas: g1}.Report(host))
}

func (c *timelineCluster) wantHealthyCopy(when, want string) {
	c.Helper()
	if got := c.HealthyCopy(c.guest()); got != want {
		c.Errorf("%s: got a healthy copy on %q, want %q", when, got, want)
	}
}

func TestOnlyAStartThatRunsTheGuestOutdatesItsReplica(t *testing.T) {
	c := offWithCompleteReplica(t)
	for range 2 {
		c.requestStart()
		c.wantHealthyCopy("during the start", "h2")
		c.do(Command{Kind: ShutDown})
		c.wantHealthyCopy("after the failed start", "h2")
	}

	c.requestStart()
	c.do(Command{Kind: Restored})
	c.wantHealthyCopy("while the guest runs", "")
	c.do(Command{Kind: ShutDown})
	c.requestStart()
	c.do(Command{Kind: ShutDown})
	c.wantHealthyCopy("after a run and a failed start", "")
}

func TestAutomaticStartsRememberTheCompleteReplica(t *testing.T) {
	for name, change := range map[string]func(*Protection){
		"autostart": func(p *Protection) { p.Booted = true },
		"reboot":    func(p *Protection) { p.Power = Power{Time: time.Unix(1, 0), Reboot: true} },
	} {
		c := offWithCompleteReplica(t)
		p := c.guest()
		change(&p)
		c.Protections["g1"] = p
		c.expect(timelineView("", 0), Start)
		c.wantHealthyCopy(name, "h2")
	}
}

func TestStartIsPassedOnWithoutLoss(t *testing.T) {
	c := offWithCompleteReplica(t)
	c.requestStart()
	c.do(Command{Kind: BootSpare, Backup: "h2", Cause: "a dead disk"})
	p := c.guest()
	if !p.BootsSpare("h2") || p.Spare.LacksWrites() || p.Starting || p.Reason != "a dead disk" {
		t.Fatalf("got %+v, want h2 to boot its complete replica", p)
	}
	c.wantHealthyCopy("while h2 boots it", "")

	c.do(Command{Kind: GiveBack, Stopped: true, Spare: p.NotBooted("no memory")})
	c.wantHealthyCopy("after that boot has failed", "h2")
}

func TestCopyOnFailedStorageIsNotHealthy(t *testing.T) {
	for _, c := range []*timelineCluster{newTimelineCluster(t, ModeRestart), offWithCompleteReplica(t)} {
		c.loseStorageOfG1("h1")
		c.wantHealthyCopy("with a failed primary", "h2")
		c.loseStorageOfG1("h2")
		c.wantHealthyCopy("with both disks failed", "")
	}
}

func TestRebootOnFailedStorageWaitsForTheFinalWrites(t *testing.T) {
	off := time.Unix(1000, 0)
	for name, test := range map[string]struct {
		failed, complete bool
		after            time.Duration
		want             Kind
	}{
		"they are on their way": {failed: true, after: time.Second},
		"they have arrived":     {failed: true, complete: true, want: Start},
		"they never arrive":     {failed: true, after: time.Minute, want: Start},
		"the storage works":     {want: Start},
	} {
		t.Run(name, func(t *testing.T) {
			c, v := newTimelineCluster(t, Buffer), timelineView("", 0)
			c.do(requestPowerAt(999, true), Command{Kind: ShutDown, KeepsReboot: true, Time: off})
			c.do(Command{Kind: SpareFound, Spare: &Spare{Node: "h2", Complete: test.complete}})
			if test.failed {
				c.loseStorageOfG1("h1")
			}
			v.Now = off.Add(test.after)
			c.expect(v, test.want)
		})
	}
}

func TestLostDisksAdvice(t *testing.T) {
	c := offWithCompleteReplica(t)
	c.requestStart()
	p := c.guest()
	for spare, want := range map[Spare]string{
		{}:                                "restore a backup",
		{Node: "h1"}:                      "restore a backup",
		{Node: "h2"}:                      "hamgr start --lose-newer-writes g1",
		{Node: "h2", NotBooted: "no RAM"}: "when the replica on h2 is available",
		p.Spare:                           "when the replica on h2 is available",
	} {
		p.Spare = spare
		if got := p.LostDisksAdvice(); !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want %q", spare, got, want)
		}
	}
}

func TestStartWaitsBeforeAFailureCanBeKnown(t *testing.T) {
	stops := applies(Command{Kind: ShutDown})
	autostarts := editG1(func(p *Protection) { p.Booted = true })
	completes := applies(Command{Kind: SpareFound, Spare: &Spare{Node: "h2", Complete: true}})
	wantNext(t, "no start", "nothing to do", stops)
	wantNext(t, "immediately", "its last writes", stops, autostarts)
	wantNext(t, "complete", "start it on h1", stops, autostarts, completes)
	wantNext(t, "still healthy", "start it on h1", stops, autostarts, passes(probePatience))
	wantNext(t, "failed", "its last writes", stops, autostarts, fails(ssd, "h1"), passes(probePatience))
}

func TestOnlyAStoppedGuestWithAReplicaAwaitsFinalWrites(t *testing.T) {
	s := healthySituation(t)
	for _, c := range []struct {
		phase   Phase
		replica string
		want    bool
	}{{Off, "h2", true}, {Off, "", false}, {Syncing, "h2", false}} {
		p := s.Protections["g1"]
		p.Phase, p.Spare = c.phase, Spare{Node: c.replica, Of: s.Now}
		if got := s.AwaitsFinalWrites(p, s.Now); got != c.want {
			t.Errorf("%v with a replica on %q: got %v, want %v", c.phase, c.replica, got, c.want)
		}
	}
}

func TestSendsFinalWrites(t *testing.T) {
	shutdown := time.Unix(100, 0)
	for name, c := range map[string]struct {
		change func(*Protection)
		after  time.Duration
		want   bool
	}{
		"a clean shutdown":    {func(*Protection) {}, finalWritesPatience - 1, true},
		"they are late":       {func(*Protection) {}, finalWritesPatience, false},
		"they have arrived":   {func(p *Protection) { p.Spare.Complete = true }, 0, false},
		"an older replica":    {func(p *Protection) { p.Spare.Of = time.Unix(99, 0) }, 0, false},
		"it has moved":        {func(p *Protection) { p.Spare.Ran = true }, 0, false},
		"it needs a new copy": {func(p *Protection) { p.Transfer.Host = "h3" }, 0, false},
		"it runs solo":        {func(p *Protection) { p.Phase = Solo }, 0, false},
	} {
		var p Protection
		p.Phase, p.Since, p.Spare = Off, shutdown, Spare{Node: "h2", Of: shutdown}
		if c.change(&p); p.SendsFinalWrites(shutdown.Add(c.after)) != c.want {
			t.Errorf("%s: got %t, want %t", name, !c.want, c.want)
		}
	}
}

func TestStartsNormally(t *testing.T) {
	start := time.Unix(100, 0)
	for name, c := range map[string]struct {
		change func(*Protection)
		after  time.Duration
		want   bool
	}{
		"it boots":             {func(p *Protection) { p.Phase, p.Starting = Recovering, true }, 0, true},
		"a failover":           {func(p *Protection) { p.Phase = Recovering }, 0, false},
		"it awaits a replica":  {func(*Protection) {}, startPatience - 1, true},
		"that takes long":      {func(*Protection) {}, startPatience, false},
		"it is syncing":        {func(p *Protection) { p.Phase = Syncing }, 0, false},
		"it was never off":     {func(p *Protection) { p.WasOff = false }, 0, false},
		"it has had a replica": {func(p *Protection) { p.OutputFenced = true }, 0, false},
		"it has crashed":       {func(p *Protection) { p.Starts = 1 }, 0, false},
		"a host has refused":   {func(p *Protection) { p.Refusals = 1 }, 0, false},
		"hamgr solo":           {func(p *Protection) { p.Alone = start.Add(time.Minute) }, 0, false},
	} {
		var p Protection
		p.Phase, p.Since, p.WasOff = Solo, start, true
		if c.change(&p); p.StartsNormally(start.Add(c.after)) != c.want {
			t.Errorf("%s: got %t, want %t", name, !c.want, c.want)
		}
	}
}

func TestMissingImageLastsWhileTheGuestIsOffOnItsHost(t *testing.T) {
	var p Protection
	p.Domain, p.UUID, p.Primary, p.Phase, p.Generation = "g", "u", "h1", Off, 1
	s := State{Protections: map[string]Protection{"g": p}}
	report := func(path string) Protection {
		t.Helper()
		c := Command{Kind: DisksNewest, Domain: "g", Generation: 1, MissingImage: path}
		if _, _, err := noteDisks(&s, c.Sanitised()); err != nil {
			t.Fatal(err)
		}
		return s.Protections["g"]
	}

	p = report("/a\n")
	if got := p.startAdvice(time.Time{}); !strings.Contains(got, "its image "+CleanText("/a\n")+" is missing") {
		t.Errorf("got %q, want the missing image", got)
	}
	moved, started := p, p
	moved.moveOff()
	started.Phase = Solo
	started.clearForeign()
	back := report("")
	s.Protections = map[string]Protection{"g": started}
	if got := moved.MissingImage + started.MissingImage + back.MissingImage + report("/late").MissingImage; got != "" {
		t.Errorf("got %q, want it forgotten after a move, a start and its return", got)
	}
}

func TestAdviceForAMissingImageNamesTheBestCopy(t *testing.T) {
	for want, spare := range map[string]Spare{
		"restore a backup": {}, "but older settings": {Node: "h2", Complete: true}, "--lose-newer-writes": {Node: "h2"},
	} {
		var p Protection
		p.Domain, p.Spare, p.Edited = "g", spare, true
		if got := p.MissingImageAdvice(); !strings.Contains(got, want) {
			t.Errorf("%+v: got %q, want %q", spare, got, want)
		}
	}
}
