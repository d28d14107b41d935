package apiv1

import (
	"encoding/json"
	"hash/fnv"
	"strconv"
)

// AsOf identifies a version of a response. A client passes it as the parameter since to wait for a different one.
type AsOf string

// Stamp implements Stamped.
func (a AsOf) Stamp() string { return string(a) }

// Stamped is a response that a request can wait on.
type Stamped interface{ Stamp() string }

// digest returns a non-empty hash of the values. They must not contain text that changes with time.
func digest(what ...any) AsOf {
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(what)
	return AsOf(strconv.FormatUint(h.Sum64(), 36))
}
