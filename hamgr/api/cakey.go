package api

import (
	"encoding/json"
	"net/http"
)

// CAKeyStatus says whether a node has the CA key.
type CAKeyStatus struct {
	// Keeps is true if the node has the key and is not in the middle of deleting it.
	Keeps bool `json:"keeps"`
	// Present is true if the key is on the node's disk.
	Present bool `json:"present"`
}

func (s *Server) caKeyStatus(*http.Request, json.RawMessage) (any, error) {
	if s.CAKey == nil {
		return CAKeyStatus{}, nil
	}
	return s.CAKey(), nil
}
