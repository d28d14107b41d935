package apiv1

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Drained is the progress of a drain.
type Drained struct {
	Node  string   `json:"node"`
	Empty bool     `json:"empty"`
	Left  []string `json:"left"`            // what is still on the host
	Stays []string `json:"stays,omitempty"` // why some of that cannot move now
	Seeds []string `json:"seeds,omitempty"` // the progress of the seeds that the drain waits for
	// Stopped describes the guests that are off or lost, and have disks on the host.
	Stopped []string `json:"stopped,omitempty"`
	// InService is set if the host is not drained, for example because the drain was cancelled.
	InService bool `json:"in_service,omitempty"`
	// Stuck is set if nothing has been able to move for StuckAfter. It is only set for a request that waits for a host
	// which is shutting down.
	Stuck bool           `json:"stuck,omitempty"`
	AsOf  `json:"as_of"` // changes when the drain advances, is blocked, or ends
}

// StuckAfter is how long a host that is shutting down waits while no other host can take its guests. The wait must end,
// because the whole cluster may be shutting down.
const StuckAfter = 15 * time.Second

// DrainRequest moves all protected guests off a host.
type DrainRequest struct {
	// UntilRestart returns the host to service when hamgr restarts on it. Otherwise it stays drained until hamgr
	// undrain.
	UntilRestart bool `json:"until_restart,omitempty"`
	// NoSeed gives replicas up at once, so that guests are unprotected while their disks are copied to other hosts.
	NoSeed bool `json:"no_seed,omitempty"`
	// KeepStopped leaves the guests that are off, and their replicas, in place. UntilRestart implies it.
	KeepStopped bool `json:"keep_stopped,omitempty"`
	// Consent limits the harm that the drain may do, and adds to that of earlier requests for the same drain. A guest that
	// would suffer more stays on the host. A request without it lifts all limits.
	Consent *core.Consent `json:"consent,omitempty"`
}
