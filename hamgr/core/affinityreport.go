package core

import "fmt"

// describe returns the value that Protection.Together should have. It stays unchanged while p is between replicas.
func (g groups) describe(p Protection) string {
	switch {
	case p.Phase == Syncing || p.Phase == Recovering:
		return p.Together
	case p.AntiAffinity == "" || p.Phase == Lost || p.Phase == Off:
		return ""
	}
	switch other, sameHost := g.neighbour(p); {
	case sameHost:
		return fmt.Sprintf("%s of its group %s runs on %s, too", other, p.AntiAffinity, p.Primary)
	case other != "":
		return fmt.Sprintf("should %s fail, it would run on %s with %s of its group %s",
			p.Primary, p.Backup, other, p.AntiAffinity)
	}
	return ""
}

// neighbour returns the guest of p's group that runs on the same host, or else one that would after one failure.
func (g groups) neighbour(p Protection) (other string, sameHost bool) {
	if other := g.other(p, p.Primary, ""); other != "" {
		return other, true
	}
	if how, other := g.near(p, p.Backup); how == afterOneFailure {
		return other, false
	}
	return "", false
}

// reportTogether returns the command that updates Protection.Together, or a zero Command if it is up to date.
func (d *decider) reportTogether(p Protection) Command {
	switch now := d.groups.describe(p); now {
	case p.Together:
		return Command{}
	case "":
		return propose(p, Command{Kind: Apart}).Command
	default:
		return propose(p, Command{Kind: Together, Cause: now}).Command
	}
}
