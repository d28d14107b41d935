package api

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// Alarms is what this node knows of alarms.
type Alarms interface {
	// Active returns the alarms that have not ended. ok is false unless this node is the leader.
	Active() (list []apiv1.Alarm, ok bool)
	// Test sends a harmless alarm to this node's receivers.
	Test(ctx context.Context, cause string) []apiv1.AlarmTest
}

// localAlarms is an Alarms that also answers on a node that is not the leader.
type localAlarms interface {
	Receivers() []apiv1.AlarmReceiver
	LastKnown(core.State) []apiv1.Alarm
}

func (s *Server) activeAlarms(*http.Request, json.RawMessage) (any, error) {
	list, ok := s.Alarms.Active()
	if !ok {
		return nil, apiv1.Failure(apiv1.CodeNotLeader, "try again", "%s has not taken over the alarms yet", s.Node)
	}
	return append([]apiv1.Alarm{}, list...), nil
}

func (s *Server) staleAlarms(_ *http.Request, st core.State, stale *apiv1.Stale) (any, error) {
	if local, ok := s.Alarms.(localAlarms); ok {
		return local.LastKnown(st), nil
	}
	return nil, s.noLeader(stale.Reason)
}

func (s *Server) ownReceivers() []apiv1.AlarmReceiver {
	if local, ok := s.Alarms.(localAlarms); ok {
		return local.Receivers()
	}
	return nil
}

func (s *Server) listReceivers(*http.Request, json.RawMessage) (any, error) {
	return s.ownReceivers(), nil
}
