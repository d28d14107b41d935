package api

import (
	"encoding/json"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
)

// Settings gives access to the configuration of a running node.
type Settings interface {
	// Current returns the settings that are in effect.
	Current() config.Config
	// Reload applies the configuration file.
	Reload() (apiv1.Reloaded, error)
}

// settings returns the current values of the settings that a reload can change.
func (s *Server) settings() config.Config {
	if s.Settings == nil {
		return config.Config{Epoch: s.Epoch, HostEvents: s.HostEvents}
	}
	return s.Settings.Current()
}

func (s *Server) reload(*http.Request, json.RawMessage) (any, error) {
	if s.Settings == nil {
		return nil, apiv1.Failure(apiv1.CodeRefused, "", "%s was started without a configuration file", s.Node)
	}
	return s.Settings.Reload()
}
