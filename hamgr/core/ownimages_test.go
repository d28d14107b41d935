package core

import (
	"errors"
	"maps"
	"reflect"
	"testing"
)

func TestHostReplacesOnlyItsOwnImages(t *testing.T) {
	shared := []SharedImage{{Target: "vda", Path: "/share/a", Inode: 7}}
	var p Protection
	for _, host := range []ImageHost{{Name: "h2", Shared: shared}, {Name: "h1", Shared: shared}, {Name: "h2"}} {
		if _, _, err := imagesRecorded(nil, &p, Command{ImageHost: &host}); err != nil {
			t.Fatal(err)
		}
	}
	_, _, err := imagesRecorded(nil, &p, Command{})
	if want := []ImageHost{{Name: "h1", Shared: shared}, {Name: "h2"}}; !reflect.DeepEqual(p.ImageHosts, want) || err == nil {
		t.Errorf("got %+v and %v, want %+v, and an error without a host", p.ImageHosts, err, want)
	}
}

func TestOnlyACompleteReplicaContinuesTheImagesOfItsGuest(t *testing.T) {
	for name, c := range map[string]struct {
		complete bool
		runID    string
		want     Continuation
	}{
		"complete":      {true, NewRunID("r"), Continuation{Host: "h1", DisksSince: 5}},
		"stale":         {false, NewRunID("r"), Continuation{}},
		"an older host": {true, "r/14", Continuation{}},
	} {
		p := Protection{Order: Order{Domain: "g1", UUID: "u", Disks: true}, Owner: Owner{Primary: "h1", Phase: Off, Generation: 5}}
		p.Spare = Spare{Node: "h2", Complete: c.complete}
		s := State{
			Nodes:       map[string]Node{"h1": {Name: "h1", RunID: c.runID}, "h2": {Name: "h2", RunID: NewRunID("r")}},
			Protections: map[string]Protection{"g1": p},
		}
		boot, err := s.Proposal(Command{Kind: BootSpare, Domain: "g1", Generation: 5, Backup: "h2", LeavesNewer: true})
		if err == nil {
			_, err = advance(&s, boot, commands[BootSpare].step)
		}
		if got := s.Protections["g1"].Continued; got != c.want || err != nil {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, c.want)
		}
	}
}

func TestImagesAreLookedUpByHost(t *testing.T) {
	c := newOffCluster(t)
	for _, host := range []string{"h1", "h2"} {
		c.commit("g1", Command{Kind: ImagesRecorded, ImageHost: &ImageHost{Name: host}})
	}
	wantEqual(t, "the invariants", c.CheckInvariants(), nil)
	for host, want := range map[string]string{"h1": "h1", "h2": "h2", "h3": ""} {
		if got, found := c.guest().ImageHost(host); got.Name != want || found != (want != "") {
			t.Errorf("%s: got %+v and %t, want %q", host, got, found, want)
		}
	}
	if _, _, err := imagesRecorded(nil, &Protection{}, Command{ImageHost: &ImageHost{}}); !errors.Is(err, ErrBadCommand) {
		t.Errorf("got %v for a host without a name, want %v", err, ErrBadCommand)
	}
}

func TestWhenABootedReplicaIsComplete(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Protection)
		want   bool
	}{
		"it is off":           {func(p *Protection) { p.Phase, p.Spare.Complete = Off, true }, true},
		"it is lost":          {func(p *Protection) { p.Phase, p.Spare.Complete = Lost, true }, false},
		"it is being started": {func(p *Protection) { p.Phase, p.Starting, p.Spare.CompleteAt = Recovering, true, 5 }, true},
	} {
		p := Protection{Owner: Owner{Generation: 5}}
		c.change(&p)
		s := State{Protections: map[string]Protection{"g1": p}}
		wantEqual(t, name, s.bootsCompleteReplica(Command{Domain: "g1", LeavesNewer: true}), c.want)
		wantEqual(t, name+", on the same timeline", s.bootsCompleteReplica(Command{Domain: "g1"}), false)
	}
}

func TestReportsOfImages(t *testing.T) {
	type origins = map[string]Origin
	a, b := Origin{Path: "/a", Host: "h1"}, Origin{Path: "/b", Host: "h1"}
	a2, b2, kept := Origin{Path: "/a", Host: "h2"}, Origin{Path: "/b", Host: "h2"}, Origin{Host: "h2"}
	added := func(o Origin) Origin { o.Added = true; return o }
	retired := func(o Origin) Origin { o.Retired = true; return o }
	from := func(path string, o Origin) Origin { o.MovedFrom = path; return o }
	unknown := func(o Origin) Origin { o.Host = ""; return o }
	qcow2 := func(o Origin) Origin { o.Format = "qcow2"; return o }

	// h2 reports.
	for name, c := range map[string]struct {
		before, report, want origins // want is nil if nothing changes
		primary, on          string
	}{
		"no images":          {report: origins{"vda": {}}, primary: "h2"},
		"the first report":   {origins{"vda": unknown(a)}, origins{"vda": a2}, origins{"vda": a2}, "h2", "h2"},
		"on copies":          {origins{"vda": a}, origins{"vda": {}}, nil, "h2", "h1"},
		"its disk is gone":   {origins{"vda": a}, origins{"vdb": {}}, nil, "h2", "h1"},
		"not the primary":    {origins{"vda": a}, origins{"vda": a2}, nil, "h3", "h1"},
		"left at level 14":   {origins{"vda": unknown(a)}, origins{"vda": kept}, origins{"vda": a2}, "h3", "h2"},
		"not kept here":      {origins{"vda": unknown(a)}, origins{"vda": {}}, nil, "h2", ""},
		"kept, but unknown":  {nil, origins{"vda": kept}, nil, "h3", ""},
		"kept, but retired":  {origins{"vda": retired(unknown(a))}, origins{"vda": kept}, nil, "h3", ""},
		"kept by two hosts":  {origins{"vda": a}, origins{"vda": kept}, nil, "h3", "h1"},
		"added at level 14":  {origins{"vda": unknown(a), "vdb": b}, origins{"vda": kept}, origins{"vda": added(a2), "vdb": b}, "h3", "h1"},
		"both kept":          {origins{"vda": a2, "vdb": unknown(b)}, origins{"vdb": kept}, origins{"vda": a2, "vdb": b2}, "h3", "h2"},
		"added elsewhere":    {origins{"vdb": b}, origins{"vda": a2, "vdb": {}}, origins{"vda": added(a2), "vdb": b}, "h2", "h1"},
		"added at home":      {origins{"vda": a2}, origins{"vda": kept, "vdb": b2}, origins{"vda": a2, "vdb": b2}, "h2", "h2"},
		"back at home":       {origins{"vda": a2, "vdb": added(b)}, origins{"vda": a2, "vdb": {}}, nil, "h2", "h2"},
		"only an added one":  {origins{"vda": retired(a), "vdb": added(b)}, nil, nil, "h2", "h1"},
		"one is unreported":  {origins{"vda": unknown(a), "vdb": b2}, origins{"vda": {}, "vdb": b2}, nil, "h2", "h2"},
		"all are replaced":   {origins{"vda": a, "vdb": b}, origins{"vda": a2}, origins{"vda": a2, "vdb": retired(b)}, "h2", "h2"},
		"used again":         {origins{"vda": retired(a)}, origins{"vda": a2}, origins{"vda": a2}, "h2", "h2"},
		"after a move":       {origins{"vda": from("/b", a2)}, origins{"vda": a2}, nil, "h2", "h2"},
		"replaced since":     {origins{"vda": from("/c", a2)}, origins{"vda": b2}, origins{"vda": b2}, "h2", "h2"},
		"in another format":  {origins{"vda": from("/c", a2)}, origins{"vda": qcow2(a2)}, origins{"vda": qcow2(a2)}, "h2", "h2"},
		"moved to that name": {origins{"vda": from("/b", a)}, origins{"vda": from("/a", a2)}, origins{"vda": from("/b", a2)}, "h2", "h2"},
		"moved from a copy":  {origins{"vda": a}, origins{"vda": from("/c", a2)}, origins{"vda": from("/c", a2)}, "h2", "h2"},
		"only one is moved": {
			origins{"vda": a, "vdb": b, "vdc": added(b), "vdd": unknown(b), "vde": added(b2)},
			origins{"vda": {}, "vdb": from("/b", a2), "vdc": {}, "vdd": {}, "vde": b2},
			origins{"vda": retired(a), "vdb": from("/b", a2), "vdc": retired(added(b)), "vdd": retired(unknown(b)), "vde": b2}, "h2", "h2",
		},
	} {
		p := Protection{Order: Order{Origins: maps.Clone(c.before)}, Owner: Owner{Primary: c.primary}}
		shared := p.Origins
		if c.want == nil {
			c.want = c.before
		}
		for range 200 { // The order in which a map is read must not matter.
			if got := p.OriginsAfter("h2", c.report); !maps.Equal(got, c.want) {
				t.Fatalf("%s: got %+v, want %+v", name, got, c.want)
			}
		}
		for range 2 { // A report that is repeated changes nothing.
			_, _, err := imagesRecorded(nil, &p, Command{ImageHost: &ImageHost{Name: "h2"}, Origins: c.report})
			if err != nil || !maps.Equal(p.Origins, c.want) || p.ImagesOn() != c.on || !maps.Equal(shared, c.before) {
				t.Errorf("%s: got %+v on %q and %v, want %+v on %q", name, p.Origins, p.ImagesOn(), err, c.want, c.on)
			}
		}
	}
}

func TestWhereAnOriginIs(t *testing.T) {
	for o, want := range map[Origin]bool{{}: true, {Host: "h1"}: true, {Host: "h2"}: false, {Host: "h1", Retired: true}: false} {
		if got := o.IsOn("h1"); got != want {
			t.Errorf("%+v: got %t, want %t", o, got, want)
		}
	}
}

func TestSessionKeepsTheHostOfAnImage(t *testing.T) {
	p := Protection{Order: Order{Origins: map[string]Origin{"vda": {Path: "/a", Host: "h1"}, "vdb": {Path: "/b", Host: "h1"}}}}
	now := Order{Pools: map[string]uint64{"": 1}, Origins: map[string]Origin{"vda": {Path: "/a"}, "vdb": {Path: "/c"}}}
	_, _, err := resized(nil, &p, Command{Protection: &Protection{Order: now}})
	if want := (map[string]Origin{"vda": {Path: "/a", Host: "h1"}, "vdb": {Path: "/c"}}); err != nil || !maps.Equal(p.Origins, want) {
		t.Errorf("got %+v and %v, want %+v", p.Origins, err, want)
	}
}

func TestHostOfImagesNeedsTheLevelAndAMember(t *testing.T) {
	s := State{Nodes: map[string]Node{"h1": {Name: "h1", RunID: NewRunID("r")}}}
	images := map[string]Origin{"vda": {Path: "/a"}}
	s.Protections = map[string]Protection{
		"g1": {Order: Order{Origins: s.OriginsOn("h1", images)}}, "g2": {Order: Order{Origins: s.OriginsOn("h2", images)}},
	}
	shown := s.WithoutRemovedHosts()
	wantEqual(t, "the images on a member", shown.Protections["g1"].ImagesOn(), "h1")
	wantEqual(t, "the images on a removed host", shown.Protections["g2"].ImagesOn(), "")
	wantEqual(t, "the stored state", s.Protections["g2"].ImagesOn(), "h2")
	wantEqual(t, "the level that a new host needs", s.Needs(), MinLevel)

	s.Nodes["h2"] = Node{Name: "h2", RunID: "r/14"}
	if reflect.ValueOf(s.WithoutRemovedHosts().Protections).Pointer() != reflect.ValueOf(s.Protections).Pointer() {
		t.Error("got a copy of all guests, although no host has been removed")
	}
	wantEqual(t, "the origin beside an older host", s.OriginsOn("h1", images)["vda"], Origin{Path: "/a"})
}

func TestOriginsThatAGuestCanReturnTo(t *testing.T) {
	origins := map[string]Origin{
		"vda": {Path: "/a", Host: "h1"}, "vdb": {Path: "/b"}, "vdc": {Host: "h1", Retired: true}, "vdd": {Path: "/d", Format: "raw", Host: "h9"},
	}
	s := State{Nodes: map[string]Node{"h1": {Name: "h1"}}, Ended: map[string]Ended{"ended": {Origins: origins}}}
	s.Protections = map[string]Protection{
		"copied":   {Order: Order{Origins: origins, Shared: "vdd (NFS)", CopyShared: true}},
		"overlays": {Order: Order{Origins: origins, Shared: "vdd (NFS), vde (NFS)"}},
	}
	for _, name := range []string{"overlays", "copied", "ended"} {
		want := map[string]Origin{"vda": origins["vda"], "vdb": origins["vdb"]}
		if name == "overlays" {
			want["vdd"] = Origin{Path: "/d", Format: "raw"}
		}
		if got := s.CurrentOrigins(name); !maps.Equal(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}
