package apiv1

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// ProtectRequest starts protecting a guest.
type ProtectRequest struct {
	Domain  string `json:"domain"`
	Backup  string `json:"backup,omitempty"`   // the only permitted backup host; by default hamgr chooses
	EpochMS int    `json:"epoch_ms,omitempty"` // the time between checkpoints; 0 for the node's default
	// MaxPause is the percentage of time for which the guest may be paused. Within that limit, an epoch ends as soon as
	// output is waiting. If it is 0, the default applies, unless EpochMS asks for epochs of a fixed length.
	MaxPause int             `json:"max_pause_percent,omitempty"`
	Mode     core.Mode       `json:"mode,omitempty"`    // the default is buffer
	Input    *bool           `json:"input,omitempty"`   // copy incoming packets; the default is true
	OnLoss   core.LossPolicy `json:"on_loss,omitempty"` // the default is stop

	Probe *ProbeRequest `json:"probe,omitempty"` // nil for no health probe

	// CopyShared replicates disks on shared storage in full, and lets the guest keep writing to them. That is the default,
	// but it also accepts the risk block-device for disks that QEMU accesses over the network.
	CopyShared bool `json:"copy_shared,omitempty"`
	// Overlay sends the writes to disks on shared storage to local overlays, and replicates only those. The shared images
	// are outdated for as long as the guest is protected.
	Overlay bool `json:"overlay,omitempty"`

	AntiAffinity string `json:"anti_affinity,omitempty"` // a group of guests that must run on different hosts

	After          []string `json:"after,omitempty"`            // protected guests that must start first
	AfterTimeoutMS int      `json:"after_timeout_ms,omitempty"` // how long to wait for them; 0 for five minutes
	// Prefer is the preferred host. The default is the host where the guest was protected, or was last moved to.
	Prefer string `json:"prefer,omitempty"`

	// Unbuffered lists the traffic that leaves without waiting for a checkpoint: udp:PORT or udp:FIRST-LAST for the
	// guest's own ports, bfd and vrrp.
	Unbuffered []string `json:"unbuffered,omitempty"`

	// Accept lists the codes of the risks that the guest's owner accepts: clock, local-network, block-device, unencrypted,
	// disk-locks and hooks. A guest with any other risk is refused, and the error lists the codes in its field accept.
	Accept []string `json:"accept,omitempty"`

	LoseNewer bool `json:"lose_newer_writes,omitempty"` // accept a guest that runs from outdated disks

	// Explicit lists options that a restored guest must not take from its backup, by their keys in hamgr apply. If
	// the list is present, a default mode or on_loss that it lacks counts as omitted.
	Explicit []string `json:"explicit,omitzero"`
}

// The defaults of a ProtectRequest.
const (
	DefaultMaxPause = 50 // percent
	ProbeInterval   = 2 * time.Second
	ProbeFailures   = 3
	// RestartAfter is longer than most guests need to reboot, during which their probe fails too.
	RestartAfter    = 2 * time.Minute
	RestartsPerHour = 3
	// ProbeEpochs is how many epochs a probe may take. Each packet of the response waits for the end of an epoch and
	// for its commit.
	ProbeEpochs = 8
)

// ProbeTimeout returns the default probe timeout for a guest with the given epoch length.
func ProbeTimeout(epoch time.Duration) time.Duration { return max(time.Second, ProbeEpochs*epoch) }

// Protected is the response to a ProtectRequest.
type Protected struct {
	core.Protection
	Warning string `json:"warning,omitempty"` // why the protection may be less effective, and the remedy

	Differences []Difference `json:"differences,omitempty"` // how the protection changes the guest's behaviour

	Restored bool `json:"restored,omitempty"` // omitted options came from the guest's backup
}

// ProbeRequest configures a health probe of the guest's service. Fields that are zero get their defaults.
type ProbeRequest struct {
	URL        string `json:"url"` // tcp://host:port, http://host:port/path, or agent
	IntervalMS int    `json:"interval_ms,omitempty"`
	TimeoutMS  int    `json:"timeout_ms,omitempty"`
	Failures   int    `json:"failures,omitempty"` // consecutive failures before the probe counts as failed

	OnFailure      string `json:"on_failure,omitempty"`        // alarm (the default) or restart
	RestartAfterMS int    `json:"restart_after_ms,omitempty"`  // how long the probe must fail before a restart
	Restarts       int    `json:"restarts_per_hour,omitempty"` // the maximum number of restarts per hour
}

// ChangeRequest changes the policy of a protected guest. Omitted fields keep their values. The others have the same
// meaning as in ProtectRequest.
type ChangeRequest struct {
	// EpochMS and MaxPause belong together: setting only one resets the other to its default.
	EpochMS      int             `json:"epoch_ms,omitempty"`
	MaxPause     int             `json:"max_pause_percent,omitempty"`
	Mode         core.Mode       `json:"mode,omitempty"`
	OnLoss       core.LossPolicy `json:"on_loss,omitempty"`
	Probe        *ProbeRequest   `json:"probe,omitempty"`         // an empty URL removes the probe
	AntiAffinity *string         `json:"anti_affinity,omitempty"` // an empty string removes the guest from its group
	SoloSeconds  *int            `json:"solo_s,omitempty"`        // how long to run without a replica; 0 ends that

	After          *[]string `json:"after,omitempty"` // an empty list removes the dependencies
	AfterTimeoutMS int       `json:"after_timeout_ms,omitempty"`
	Prefer         *string   `json:"prefer,omitempty"` // an empty string removes the preference

	Unbuffered *[]string `json:"unbuffered,omitempty"` // an empty list buffers all traffic again

	Accept *[]string `json:"accept,omitempty"` // replaces the accepted risks
}
