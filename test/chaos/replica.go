package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// compareReplicas compares the disks of every guest that has recovered with those of its replica. unwell holds the
// reason why each guest has not recovered, or nil.
func (w *world) compareReplicas(ctx context.Context, v *verdict, unwell []error) {
	for i, g := range w.guests {
		if g.records == nil || unwell[i] != nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, w.bound)
		v.Guests[i].compareReplica(limited, func() (string, error) {
			return w.run(limited, w.awake(), "hamgr verify --rate 1000 -o json "+g.Name)
		})
		cancel()
	}
}

// compareReplica runs hamgr verify until it has compared everything, because a busy machine can end the replication
// session at any moment. A mismatch counts even in an incomplete attempt, which may have repaired it.
func (f *fate) compareReplica(ctx context.Context, verify func() (string, error)) {
	for {
		var result apiv1.Verification
		text, err := verify()
		err = errors.Join(err, json.Unmarshal([]byte(text), &result))
		switch {
		case result.Mismatched > 0:
			f.broken("its disks differ from the replica's: %s", result)
			return
		case result.Clean() && result.Bytes > 0 && result.Bytes == result.Total:
			f.Compared = result.Bytes
			return
		case sleep(ctx, settle) != nil:
			f.Unjudged = append(f.Unjudged, fmt.Sprintf("replica: hamgr verify did not finish: %q (%v)", text, err))
			return
		}
	}
}
