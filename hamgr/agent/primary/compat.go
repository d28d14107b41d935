package primary

import (
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Stats has moved to package apiv1.
//
// Deprecated: Use apiv1.Stats.
type Stats = apiv1.Stats
