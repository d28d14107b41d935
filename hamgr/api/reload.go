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

// settingWarnings returns the rows of hamgr check for settings that are probably mistakes.
func (s *Server) settingWarnings() (rows []apiv1.CheckResult) {
	for _, w := range s.settings().Warnings() {
		rows = append(rows, apiv1.CheckResult{Name: "configuration", OK: true, Detail: w.Message, Advice: w.Advice})
	}
	return rows
}

func (s *Server) reload(*http.Request, json.RawMessage) (any, error) {
	if s.Settings == nil {
		return nil, apiv1.Failure(apiv1.CodeRefused, "", "%s was started without a configuration file", s.Node)
	}
	return s.Settings.Reload()
}
