package identity

import (
	"errors"
	"os"
)

// lock is not supported on Windows. Only managers need it, and they run on Linux.
func lock(*os.File) error { return errors.ErrUnsupported }
