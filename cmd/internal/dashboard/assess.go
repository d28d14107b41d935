package dashboard

import (
	"encoding/json"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// withVerdicts adds the verdicts that the page renders to the response of a node below level 14, which has none.
// pattern is the route of the request. Any other response is returned as it is.
func withVerdicts(pattern string, response []byte) []byte {
	switch pattern {
	case "GET /v1/status":
		var current struct{ Summary *struct{} }
		_ = json.Unmarshal(response, &current) // If this fails, so does rewritten.
		if current.Summary == nil {
			return rewritten(response, (*apiv1.Status).Assess)
		}
	case "GET /v1/guests":
		return rewritten(response, forEach((*apiv1.HostGuest).Assess))
	case "GET /v1/protections/{domain}/failovers":
		return rewritten(response, forEach((*apiv1.Failover).Assess))
	}
	return response
}

// rewritten applies change to a JSON value. A value of another type is returned as it is.
func rewritten[T any](text []byte, change func(*T)) []byte {
	var value T
	if json.Unmarshal(text, &value) != nil {
		return text
	}
	change(&value)
	changed, _ := json.Marshal(value) // What was decoded can be encoded.
	return changed
}

func forEach[T any](change func(*T)) func(*[]T) {
	return func(list *[]T) {
		for i := range *list {
			change(&(*list)[i])
		}
	}
}
