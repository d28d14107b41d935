package core

import "testing"

func TestBalanceKeepsAnAntiAffinityGroupApart(t *testing.T) {
	const together = "b of its anti-affinity group would be on the same host"
	guest := func(name, primary, home string, phase Phase) Protection {
		return Protection{
			Order: Order{Domain: name, Home: home, AntiAffinity: "web"}, Owner: Owner{Primary: primary, Phase: phase},
		}
	}
	for _, c := range []struct {
		name    string
		other   Protection
		refused string // why a cannot move anyway
		want    string // why a does not move to h2
	}{
		{name: "the other guest runs there", other: guest("b", "h2", "", Protected), want: together},
		{name: "it moves there", other: guest("b", "h3", "h2", Protected), want: together},
		{name: "it runs elsewhere", other: guest("b", "h3", "", Protected)},
		{name: "it moves away", other: guest("b", "h2", "h3", Protected)},
		{name: "it is off", other: guest("b", "h2", "", Off)},
		{name: "another obstacle", other: guest("b", "h2", "", Protected), refused: "no space", want: "no space"},
	} {
		t.Run(c.name, func(t *testing.T) {
			guests := []Protection{guest("a", "h1", "h2", Protected), c.other}
			moves := BalanceExcept(guests, func(string) bool { return true }, map[string]string{"a": c.refused})
			wantEqual(t, "the obstacle", moves[0].Obstacle, c.want)
		})
	}
}

func TestBalanceMovesAGuestThatIsOffWithoutAReboot(t *testing.T) {
	p := Protection{Order: Order{Domain: "a", Mode: ModeRestart, Prefer: "h2"}, Owner: Owner{Primary: "h1", Phase: Off}}
	moves := BalanceExcept([]Protection{p}, func(string) bool { return true }, nil)
	wantEqual(t, "the move", moves[0], PlannedMove{Domain: "a", From: "h1", To: "h2", Off: true})
}
