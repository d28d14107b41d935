package main

import (
	"context"
	"fmt"
	"time"
)

// huge is the first copy of a large guest.
func (r *run) huge(ctx context.Context) error {
	p, err := r.lab(ctx, hugeMiB)
	if err != nil {
		return err
	}
	defer p.Down()
	from := time.Now()
	if text, err := p.Protect(ctx, "h1", "g1"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	took := time.Since(from).Seconds()
	r.say("protected after %.1f s", took)
	return r.Add(Figure{Name: "first_copy_8gib_s", Value: took, Unit: "s", Samples: 1,
		How: "hamgr protect of an idle guest of 8 GiB, until its first checkpoint was committed"})
}
