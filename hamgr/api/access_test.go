package api

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/test/check"
)

// ledByAnother is a cluster of which only the leader is known.
type ledByAnother struct{ Cluster }

func (ledByAnother) Leader() (name, addr string) { return "leader", "" }

func TestNodesReportOnlyTheirOwnParts(t *testing.T) {
	own, other := &core.Node{Name: "caller"}, &core.Node{Name: "other"}
	state, network := &core.Part{Kind: core.StatePart}, &core.Part{Kind: core.NetworkPart}
	for name, c := range map[string]struct {
		standing  identity.Standing
		node      *core.Node
		part      *core.Part
		forwarded string
		want      bool
	}{
		"a host about itself":       {identity.Member, own, network, "", true},
		"a host about another":      {identity.Member, other, state, "", false},
		"a host that forwards":      {identity.Member, other, state, "1", true},
		"no node":                   {identity.Member, nil, state, "", false},
		"a witness about its disk":  {identity.Witness, own, state, "", true},
		"a witness about a network": {identity.Witness, own, network, "", false},
		"a witness that forwards":   {identity.Witness, other, state, "1", false},
		"no part":                   {identity.Witness, own, nil, "", false},
		"an unregistered node":      {identity.Unregistered, own, state, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			s := &Server{Cluster: ledByAnother{}}
			s.Standing = func(identity.Credential) identity.Standing { return c.standing }
			ctx := context.WithValue(t.Context(), credentialKey{}, identity.Credential{Name: own.Name})

			for _, kind := range []core.Kind{core.PartFaulty, core.PartHealthy, core.PartRemoved} {
				text, err := json.Marshal(core.Command{Kind: kind, Node: c.node, Part: c.part})
				check.Must(t, err)
				r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/propose", bytes.NewReader(text))
				r.Header.Set(apiv1.Forwarded, c.forwarded)

				err = s.authorizePeer(httptest.NewRecorder(), r, route{pattern: proposeRoute, least: anyNode})
				if (err == nil) != c.want {
					t.Errorf("%s: got the error %v, want permitted=%v", kind, err, c.want)
				}
			}
		})
	}
}
