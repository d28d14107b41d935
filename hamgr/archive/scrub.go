package archive

import "context"

const (
	// scrubBytes is how much data Scrub reads at least, if the chain contains that much.
	scrubBytes = 256 << 20
	// scrubRounds is the largest number of incremental backups that it takes to read the whole chain.
	scrubRounds = 7
	// scrubStripe is the number of consecutive blocks that belong to the same round.
	scrubStripe = 256
)

// Scrub checks a chain before an incremental backup builds on it. It checks all metadata, and reads either all data
// or a different part each time the chain grows. A damaged chain is marked.
func (c *Chain) Scrub(ctx context.Context, all bool, report Progress) error {
	var stored uint64
	for _, b := range c.all {
		stored += b.Stored()
	}
	rounds := min(stored/scrubBytes+1, scrubRounds)
	round := uint64(len(c.all)) % rounds
	read := func(block uint64, _ bool) bool { return all || block/scrubStripe%rounds == round }
	return c.record(c.check(ctx, scan{read: read}, report))
}
