package apiv1

import (
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
)

// DomainInfo is a host's description of one of its guests, which the managers need in order to protect it.
type DomainInfo struct {
	Name        string            `json:"name"`
	UUID        string            `json:"uuid"`
	Running     bool              `json:"running"`
	State       string            `json:"state"`
	MemoryBytes uint64            `json:"memory_bytes"`
	Disks       bool              `json:"disks"`                  // the guest has writable disks
	Pools       map[string]uint64 `json:"pools,omitempty"`        // see core.Order
	SharedDisks []string          `json:"shared_disks,omitempty"` // those on shared storage, each with its location
	OnlyCopied  bool              `json:"only_copied,omitempty"`  // one of them cannot use an overlay, and must be copied
	OwnNetworks []string          `json:"own_networks,omitempty"` // libvirt networks that each host routes separately
	Problems    []string          `json:"problems"`               // why the guest cannot be protected
	ForBoot     []string          `json:"problems_for_restart"`   // the same for mode restart
	Warnings    []string          `json:"warnings,omitempty"`     // drawbacks that do not prevent protection

	// Findings has Problems, ForBoot and Warnings in structured form, or WhenOff if that is set.
	// It is nil for a network function.
	Findings *GuestFindings `json:"findings,omitempty"`

	Origins map[string]core.Origin `json:"origins,omitempty"` // the images that hamgr did not create, by target

	Encrypted []string `json:"encrypted_disks,omitempty"` // see core.Order; empty for a guest that is already protected

	// CopyAccepted means that the host's setting accept gives consent to copying disks that QEMU accesses over the network.
	CopyAccepted bool `json:"copy_accepted,omitempty"`

	// AgentMayStart means that the guest has a channel for an agent, and has only just been started.
	AgentMayStart bool `json:"agent_may_start,omitempty"`

	HugePages core.HugePages `json:"huge_pages,omitzero"` // the part of MemoryBytes that is in huge pages

	WhenOff *OffProblems `json:"when_off,omitempty"` // nil unless the guest is off

	// WhenResynced has the problems that would keep a guest that is already protected from getting a new replica.
	WhenResynced *OffProblems `json:"when_resynced,omitempty"`

	Differences []Difference `json:"differences,omitempty"` // in any mode

	SlowDevices []core.SlowDevice `json:"slow_devices"`

	Restored *RestoredOptions `json:"restored,omitempty"` // until it is protected again

	Cards []core.NetworkCard `json:"cards,omitempty"`

	Function bool `json:"function,omitempty"` // this is a network function's program, not a guest
	Serves   bool `json:"serves,omitempty"`   // the function is active on this host
}

// GuestFindings are the results of a host's checks of one of its guests.
type GuestFindings struct {
	Checkpoints finding.List `json:"checkpoints,omitempty"` // what prevents the modes buffer and checkpoint
	Restart     finding.List `json:"restart,omitempty"`     // what prevents mode restart
	Warnings    finding.List `json:"warnings,omitempty"`
	Risks       finding.List `json:"risks,omitempty"` // what needs consent; the codes are those of core.Risks
}

// NoESPWarning starts the warning of a host that cannot encrypt the copies of a guest's incoming packets.
const NoESPWarning = "the guest will be degraded, because ESP encryption is unavailable"

// OffProblems replaces DomainInfo.Problems and ForBoot for a guest that is off. It has what the definition alone shows.
type OffProblems struct {
	Problems []string `json:"problems"`
	ForBoot  []string `json:"problems_for_restart"`
}

// Found returns Findings, or none for a network function.
func (d DomainInfo) Found() GuestFindings {
	if d.Findings == nil {
		return GuestFindings{}
	}
	return *d.Findings
}

// RestoredOptions is what a restore leaves for the guest's next protection.
type RestoredOptions struct {
	ProtectRequest // the options from its backup
	// Autostart means that the restore has left autostart off, because another host could have started a second copy.
	// A protection prevents that.
	Autostart bool `json:"autostart,omitempty"`
}
