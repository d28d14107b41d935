package guest_test

import (
	"github.com/hamgr/hamgr/cmd/internal/command/all"
	"github.com/hamgr/hamgr/cmd/internal/command/guest"
)

func init() { guest.AllCommands = all.Commands }
