package agent

import (
	"log/slog"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Types that have moved.
//
// Deprecated: Use the names on the right.
type (
	CheckResult = apiv1.CheckResult
	Cluster     = node.Cluster
	Config      = node.Config
	DomainInfo  = apiv1.DomainInfo
	GuestNeeds  = apiv1.GuestNeeds
	Stats       = apiv1.Stats
)

// FreeMemory calls node.FreeMemory.
//
// Deprecated: Use node.FreeMemory.
func FreeMemory() (uint64, error) { return node.FreeMemory() }

// Noted calls node.Noted.
//
// Deprecated: Use node.Noted.
func Noted(dir string, log *slog.Logger) uint64 { return node.Noted(dir, log) }
