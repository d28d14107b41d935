package core

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestForecastOfAGuestThatIsAlreadyDown(t *testing.T) {
	const down, mayBe = "it is already down", "it may already be down"
	for name, c := range map[string]struct {
		phase    Phase
		dead     string
		silence  time.Duration
		isolated bool
		fails    string
		want     string
		survives bool
	}{
		"both hosts are dead":        {Protected, "h1 h2", time.Second, false, "h3", down, false},
		"only the daemons are dead":  {Protected, "h1 h2", 0, false, "h3", down, false},
		"its backup host fails too":  {Protected, "h1", time.Second, false, "h2", down, false},
		"it fails over":              {Protected, "h1", time.Second, false, "h3", "continues on h2", true},
		"its own host":               {Protected, "h1 h2", time.Second, false, "h1", "its other host is also down", false},
		"the leader is isolated":     {Protected, "h1 h2", time.Second, true, "h3", mayBe, false},
		"it has no replica":          {Syncing, "h1", time.Second, false, "h3", mayBe, false},
		"it will be lost":            {Syncing, "h1", time.Hour, false, "h3", "lost: h1", false},
		"it runs without its daemon": {Syncing, "h1", 0, false, "h3", notAffected, true},
		"it runs":                    {Protected, "h4 h5", time.Second, false, "h3", keepsRunning, true},
		"it is not running yet":      {Recovering, "h4 h5", time.Second, false, "h3", "may stay down", false},
	} {
		s := State{Nodes: map[string]Node{}, Managers: map[string]string{}, Protections: map[string]Protection{"g": {
			Order: Order{Domain: "g", Mode: Buffer}, Owner: Owner{Primary: "h1", Backup: "h2", Phase: c.phase},
		}}}
		v := View{Isolated: c.isolated, Dead: func(host string) (bool, string) { return strings.Contains(c.dead, host), "" }}
		v.HostSilence = func(host string) time.Duration {
			if strings.Contains(c.dead, host) {
				return c.silence
			}
			return 0
		}
		for _, host := range []string{"h1", "h2", "h3", "h4", "h5"} {
			s.Nodes[host], s.Managers[host] = Node{Name: host}, ""
			if !strings.Contains(c.dead, host) {
				v.Alive = append(v.Alive, host)
			}
		}

		e, _ := Explain(s, v, "g")
		got := e.IfDead[slices.IndexFunc(e.IfDead, func(d Death) bool { return d.Node == c.fails })]
		if !strings.Contains(got.Outcome, c.want) || got.Survives != c.survives {
			t.Errorf("%s: got %+v, want %q and survives = %t", name, got, c.want, c.survives)
		}
		for _, host := range IfHostsDie(s, v) {
			if host.Node == c.fails && len(host.Guests) > 0 {
				wantEqual(t, name, host.Guests[0].Outcome, got.Outcome)
			}
		}
	}
}

// With a long heartbeat interval, the last heartbeat of a healthy primary is often too old for a real decision.
func TestForecastPutsNoReplicaOnTheFailedHost(t *testing.T) {
	s := State{Nodes: map[string]Node{}, Managers: map[string]string{}, Protections: map[string]Protection{"g": {
		Order: Order{Domain: "g", Mode: Buffer},
		Owner: Owner{Primary: "h1", Backup: "h2", Phase: Protected, Generation: 1},
	}}}
	v := View{
		Self: "h3", Alive: []string{"h1", "h2", "h3"},
		Dead:        func(string) (bool, string) { return false, "" },
		Unheard:     func(string) time.Duration { return 2 * justHeard },
		HostSilence: func(string) time.Duration { return 0 },
	}
	for _, host := range v.Alive {
		s.Nodes[host], s.Managers[host] = Node{Name: host}, ""
	}

	wantEqual(t, "the backup host without h2", IfHostsDie(s, v)[1].Guests[0].Backup, "h3")
}

func TestForecastOfAStoppedGuest(t *testing.T) {
	const already, noHost = "it is off, and h1 is already down; ", "no host with its disks would be up"
	const boot = "run hamgr start g to boot it on h2 with no data loss"
	complete := Spare{Node: "h2", Complete: true}
	for name, c := range map[string]struct {
		replica          Spare
		dead, fails      string
		want             string
		survives, listed bool
	}{
		"its host":           {complete, "", "h1", "it is off; " + boot, true, true},
		"its replica's host": {complete, "", "h2", "it is off, and can be started on h1", true, true},
		"its host is dead":   {complete, "h1", "h3", already + boot, true, false},
		"a stale replica":    {Spare{Node: "h2"}, "h1", "h3", already + "run hamgr start --lose-newer-writes", false, false},
		"no replica":         {Spare{}, "h1", "h3", already + "no other host has its disks", false, false},
		"its last copy":      {complete, "h1", "h2", already + noHost, false, true},
		"a dead replica":     {complete, "h2", "h1", "it is off; " + noHost, false, true},
		"no quorum":          {complete, "h4 h5", "h3", "it is off; hamgr could not start it: 2 of 5", true, false},
		"no quorum, replica": {complete, "h4 h5", "h2", "it is off; hamgr could not start it: 2 of 5", true, true},
	} {
		p := Protection{Order: Order{Domain: "g", Mode: Buffer}, Owner: Owner{Primary: "h1", Phase: Off}}
		p.Spare = c.replica
		s := State{Nodes: map[string]Node{}, Managers: map[string]string{}, Protections: map[string]Protection{"g": p}}
		v := View{
			Dead:        func(host string) (bool, string) { return strings.Contains(c.dead, host), "" },
			HostSilence: func(string) time.Duration { return 0 },
		}
		hosts := []string{"h1", "h2", "h3", "h4", "h5"}
		for _, host := range hosts {
			s.Nodes[host], s.Managers[host] = Node{Name: host}, ""
			if !strings.Contains(c.dead, host) {
				v.Alive = append(v.Alive, host)
			}
		}

		e, _ := Explain(s, v, "g")
		i := slices.Index(hosts, c.fails)
		if got := e.IfDead[i]; !strings.HasPrefix(got.Outcome, c.want) || got.Survives != c.survives {
			t.Errorf("%s: got %+v, want %q and survives = %t", name, got, c.want, c.survives)
		}
		wantEqual(t, name+": listed for the host", len(IfHostsDie(s, v)[i].Guests) == 1, c.listed)
	}
}

func TestForecastOfAStoppedGuestOnFailedStorage(t *testing.T) {
	const boot, unusable = "run hamgr start g to boot it on h2", "its replica is unusable, because the storage /srv on h2 has failed"
	for _, c := range []struct {
		broken, fails string
		want          string
		survives      bool
	}{
		{"h1", "h2", "it is off, and the storage /srv on h1 has failed; no other host with its disks would be up", false},
		{"h1", "h3", "it is off, and the storage /srv on h1 has failed; " + boot, true},
		{"h1", "h1", "it is off; " + boot, true},
		{"h2", "h1", "it is off; " + unusable, false},
		{"h2", "h3", "it is off, and can be started on h1", true},
		{"h1 h2", "h3", "it is off, and the storage /srv on h1 has failed; " + unusable, false},
	} {
		p := Protection{Order: Order{Domain: "g", Mode: Buffer, Disks: true}, Owner: Owner{Primary: "h1", Phase: Off}}
		p.Spare = Spare{Node: "h2", Complete: true}
		s := State{
			Nodes: map[string]Node{}, Managers: map[string]string{}, Protections: map[string]Protection{"g": p},
			Parts: map[string][]PartRecord{},
		}
		v := View{
			Alive: []string{"h1", "h2", "h3"}, Dead: func(string) (bool, string) { return false, "" },
			HostSilence: func(string) time.Duration { return 0 },
		}
		for _, host := range v.Alive {
			s.Nodes[host], s.Managers[host] = Node{Name: host}, ""
		}
		for host := range strings.FieldsSeq(c.broken) {
			part := Part{Kind: StoragePart, Name: "/srv", Health: HealthFailed, Guests: []string{"g"}, Replicas: []string{"g"}}
			s.Parts[host] = []PartRecord{{Part: part}}
		}

		e, _ := Explain(s, v, "g")
		if got := e.IfDead[slices.Index(v.Alive, c.fails)]; !strings.Contains(got.Outcome, c.want) || got.Survives != c.survives {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
