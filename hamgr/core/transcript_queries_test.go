package core

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

func line(p Protection) string {
	out := fmt.Sprintf("%s: %s generation %d, %s -> %s", p.Domain, p.Phase, p.Generation, p.Primary, or(p.Backup, "nobody"))
	if p.Moving {
		out += ", moving"
	}
	if p.Mode != Buffer {
		out += ", mode " + string(p.Mode)
	}
	if p.ColdStart {
		out += ", restarted"
	}
	if p.Starts > 0 {
		out += fmt.Sprintf(", start %d", p.Starts)
	}
	if p.Suspended {
		out += ", suspended"
	}
	if p.Autostart {
		out += ", autostart"
	}
	if len(p.Copies) > 0 {
		out += fmt.Sprintf(", copies on %v", p.Copies)
	}
	if p.WantedMode != "" {
		out += ", to be " + string(p.WantedMode)
	}
	if p.Degraded != "" {
		out += ", but " + p.Degraded
	}
	if p.Spare.Node != "" {
		out += fmt.Sprintf(", older copy on %s as of %s", p.Spare.Node, p.Spare.Of.Sub(time.Unix(0, 0)))
	}
	if p.Newest != "" {
		out += ", newest disks on " + p.Newest
	}

	for _, but := range []string{p.Together, p.ProbeFailed} {
		if but != "" {
			out += ", but " + but
		}
	}

	if len(p.Refused) > 0 {
		out += fmt.Sprintf(", refused %v", p.Refused)
	}
	return out
}

func or(s, other string) string {
	if s == "" {
		return other
	}
	return s
}

func (w *world) show() string {
	var lines []string
	for _, p := range w.s.Protections {
		lines = append(lines, line(p))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func (w *world) events() string {
	var lines []string
	for _, e := range w.s.Events {
		if e.Kind != RegisterNode {
			down := ""
			if e.HostDown {
				down = " (host down)"
			}
			lines = append(lines, strings.TrimRight(fmt.Sprintf("%d %s %s node=%s target=%s generation=%d %s",
				e.Index, e.Kind, e.Domain, e.Node, e.Target, e.Generation, e.Cause), " ")+down)
		}
	}
	return strings.Join(lines, "\n")
}

func (w *world) view() View {
	v := View{
		Now:         w.clock(),
		Dead:        func(n string) (bool, string) { c, dead := w.dead[n]; return dead, c },
		HostSilence: func(n string) time.Duration { return w.silence[n] }, MemoryFree: w.free,
		Unheard:      func(n string) time.Duration { return w.silence[n] },
		LeaseExpired: func(n string) bool { return w.lapsed[n] },
		Gone:         func(n string) bool { return w.silence[n] >= time.Minute },
		ProcessGone:  func(n string) bool { return w.gone[n] },
	}

	if w.answers != nil {
		v.Unfit = func(p Protection, n string) (string, bool) {
			why, known := w.answers[p.Domain+" "+n]
			return strings.TrimPrefix(why, "fits"), known
		}
	}

	for n := range w.s.Nodes {
		if _, dead := w.dead[n]; !dead {
			v.Alive = append(v.Alive, n)
		}
	}

	if v.Self = w.leader; slices.Equal(v.Alive, []string{w.leader}) { // it counts its own vote, and suspects itself
		v.Isolated, v.Dead = true, func(string) (bool, string) { return true, "suspected by 1 of 1 managers" }
	}
	return v
}

func (w *world) decide(obey bool) string {
	var lines []string
	for _, c := range Decide(w.s, w.view()) {
		lines = append(lines, fmt.Sprintf("%s %s gen=%d backup=%s", c.Kind, c.Domain, c.Generation, or(c.Backup, "-")))
		if obey && c.Kind != Ask {
			lines = append(lines, "  "+w.apply(c))
		}
	}
	return or(strings.Join(lines, "\n"), "nothing")
}

func (w *world) limits() string {
	var lines []string
	for _, l := range Limits(w.s, w.view()) {
		lines = append(lines, l.String())
	}
	return or(strings.Join(lines, "\n"), "none")
}

func (w *world) votes() string {
	var lines []string
	for range 20 {
		i := slices.IndexFunc(Decide(w.s, w.view()), func(c Command) bool { return c.Kind == ManagerAdded || c.Kind == ManagerRemoved })
		if i < 0 {
			break
		}
		c := Decide(w.s, w.view())[i]
		managers := maps.Clone(w.s.Managers)
		if c.Kind == ManagerAdded {
			managers[c.Node.Name] = ""
		} else {
			delete(managers, c.Node.Name)
		}
		SetManagers(&w.s, w.s.Index+1, managers)
		lines = append(lines, fmt.Sprintf("%s %s: %s", c.Kind, c.Node.Name, c.Cause))
	}
	return strings.Join(append(lines, "managers: "+strings.Join(w.s.Voters(), " ")), "\n")
}

// servesOn is the text shared by all outcomes in which a guest keeps running.
var servesOn = regexp.MustCompile(`^it is off(,|; .*no data loss)|^(continues on|reboots on|keeps running on|not affected)|; the guest keeps running$`)

func (w *world) explain(domain string) string {
	e, err := Explain(w.s, w.view(), domain)
	if err != nil {
		return "error: " + err.Error()
	}
	text := fmt.Sprintf("%s since %s", e.Phase, e.Since.Sub(time.Unix(0, 0)))
	if e.Because != "" {
		text += ", because: " + e.Because
	}
	text += "\nnext: " + e.Next
	for _, d := range e.IfDead {
		text += fmt.Sprintf("\nif %s dies: %s", d.Node, d.Outcome)
		if goesOn := servesOn.MatchString(d.Outcome); d.Survives != goesOn {
			return fmt.Sprintf("if %s dies, it survives: %v; but: %s", d.Node, d.Survives, d.Outcome)
		}
	}
	for _, u := range e.Unfit {
		text += fmt.Sprintf("\n%s cannot take it: %s", u.Node, u.Why)
	}
	return text
}
