package api

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/hamgr/identity"
)

const sealedXML = "hamgr-sealed:" + "AAAA"

func TestWhichDefinitionsAHostAssesses(t *testing.T) {
	const stored, other = "<domain>stored</domain>", "<domain>other</domain>"
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.set(func() { w.agreed.Definitions = map[string]string{"web1": stored} })
	s := w.nodes["h2"].server
	for name, c := range map[string]struct {
		caller   string
		standing identity.Standing
		xml      string
		refused  bool
	}{
		"from a host":               {"h3", identity.Member, other, false},
		"from a witness":            {"h3", identity.Witness, other, true},
		"from a witness that leads": {"h1", identity.Witness, other, false},
		"an encrypted one":          {"h3", identity.Witness, sealedXML, false},
		"the stored one":            {"h3", identity.Witness, stored, false},
	} {
		s.Standing = func(identity.Credential) identity.Standing { return c.standing }
		ctx := context.WithValue(t.Context(), credentialKey{}, identity.Credential{Name: c.caller})
		r, q := httptest.NewRequestWithContext(ctx, "POST", "/", nil), apiv1.GuestNeeds{Domain: "web1"}
		q.XML = c.xml

		_, assessed := s.sealedAssessment(r, q)
		_, checked := s.sealedBackupCheck(r, q)
		if isCode(assessed, apiv1.CodeRefused) != c.refused || isCode(checked, apiv1.CodeRefused) != c.refused {
			t.Errorf("%s: got %v and %v, want refusals: %t", name, assessed, checked, c.refused)
		}
	}
}

func TestAssessmentDecryptsTheDefinitionFirst(t *testing.T) {
	host := UnsealingHost(hoststest.Local(&fakeAgent{differs: []string{"has another kernel"}}), nil)
	var q apiv1.GuestNeeds
	if found, err := host.Assess(t.Context(), q); err != nil || len(found) != 1 {
		t.Errorf("got %v (%v), want the host's finding", found, err)
	}

	q.XML = sealedXML
	if _, err := host.Assess(t.Context(), q); !errors.Is(err, identity.ErrNoHostKey) {
		t.Errorf("got %v without the key, want ErrNoHostKey", err)
	}
}

// Nodes of level 14 place replicas by this route, and only the code of its error tells them of a refusal.
func TestBackupCheckAnswersWithTexts(t *testing.T) {
	w := newWorld(t, "h1", "h1")
	a := w.nodes["h1"].agent
	a.trial, a.differs = errors.New("QEMU has crashed"), []string{"lacks a hook"}
	var got []string
	err := post(t, w.client("h1"), "/v1/agent/backup-check", apiv1.GuestNeeds{Domain: "web1"}, &got)
	if err != nil || !slices.Equal(got, a.differs) {
		t.Errorf("got %q (%v), want %q", got, err, a.differs)
	}
	err = post(t, w.client("h1"), "/v1/agent/backup-check?try", apiv1.GuestNeeds{Domain: "web1"}, &got)
	wantError(t, err, apiv1.CodeRefused, 1, "QEMU has crashed")
}
