package core

import (
	"slices"

	"github.com/hamgr/hamgr/internal/safetext"
)

// CleanText returns text in the form in which the cluster stores it: one printable line of bounded length, without
// the credentials of URLs. Code that compares its own text with the stored text must compare this form.
func CleanText(text string) string {
	return safetext.Line(safetext.RedactURLs(text), safetext.MaxCause)
}

// Sanitised returns the command with its free text cleaned, and without the fields that its sender may not set. It is
// called where a command is proposed, never in Apply, because every version must derive the same state from the same
// log entry.
func (c Command) Sanitised() Command {
	if c.registersWitness() { // A witness has no guests and no disks, so it only describes itself.
		return Command{Kind: RegisterNode, Node: c.Node}
	}
	c.Inventory, c.SkipTo = nil, 0 // see inherited.go
	// The leader builds the cause of Together from names in the state, and would propose it again if it changed.
	if c.Kind != Together {
		c.Cause = CleanText(c.Cause)
	}
	c.MissingImage = CleanText(c.MissingImage)
	if c.Spare != nil {
		spare := *c.Spare
		spare.NotBooted = CleanText(spare.NotBooted)
		c.Spare = &spare
	}
	if c.Part != nil {
		part := *c.Part
		part.Name, part.Device, part.Cause = CleanText(part.Name), CleanText(part.Device), CleanText(part.Cause)
		if file := part.Evidence.File; CleanText(file) != file { // It would name another file. The cause quotes it.
			part.Evidence = Evidence{}
		}
		part.Suspects = slices.DeleteFunc(slices.Clone(part.Suspects), func(s Suspect) bool {
			return CleanText(s.Evidence.File) != s.Evidence.File
		})
		c.Part = &part
	}
	return c
}
