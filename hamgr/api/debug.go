package api

import (
	"bytes"
	"encoding/json"
	"net/http"
	"runtime/pprof"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// goroutines returns the daemon's stack traces, grouped by stack. This format contains no function arguments.
func goroutines(*http.Request, json.RawMessage) (any, error) {
	var out bytes.Buffer
	err := pprof.Lookup("goroutine").WriteTo(&out, 1)
	return apiv1.Octets(out.Bytes()), err
}
