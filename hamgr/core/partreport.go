package core

import "fmt"

// Describe returns a clause that names the part, its host, its device and its condition.
func (p Part) Describe(host string) string {
	text := fmt.Sprintf("the %s %s on %s", p.Kind, p.Name, host)
	if p.Kind == StatePart {
		text = fmt.Sprintf("the disk with hamgr's state in %s on %s", p.Name, host)
	}
	if p.Device != "" && p.Device != p.Name {
		text += " (" + p.Device + ")"
	}

	switch p.Health {
	case HealthFailed:
		text += " has failed"
	case HealthUnknown:
		text += " could not be examined"
	default:
		text += " is " + string(p.Health)
	}
	if p.Cause != "" {
		text += ": " + p.Cause
	}
	return text
}

// Report returns the command with which a host reports the part.
func (p Part) Report(host string) Command {
	kind := PartHealthy
	if p.Health.Faulty() {
		kind = PartFaulty
	}
	return Command{Kind: kind, Node: &Node{Name: host}, Part: &p, Cause: p.Describe(host)}
}
