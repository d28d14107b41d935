package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// unchanging is a cluster that stays in one state.
type unchanging struct {
	ledByAnother
	state     core.State
	abstainer string
}

func (c unchanging) Abstains(node string) bool      { return node == c.abstainer }
func (c unchanging) State() core.State              { return c.state }
func (unchanging) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func TestLogStateReturnsOnlyNewerStates(t *testing.T) {
	type result struct {
		index  uint64
		waited time.Duration
		failed bool
	}
	synctest.Test(t, func(t *testing.T) {
		s := &Server{Cluster: unchanging{state: core.State{Index: 5}}}
		for after, want := range map[string]result{"4": {index: 5}, "5": {waited: logStateWait}, "x": {failed: true}} {
			began := time.Now()
			out, err := s.logState(httptest.NewRequest(http.MethodGet, "/?after="+after, nil), nil)
			state, _ := out.(core.State)
			if got := (result{state.Index, time.Since(began), err != nil}); got != want {
				t.Errorf("after %s: got %+v, want %+v", after, got, want)
			}
		}
	})
}

func TestManagerWithoutItsLogIsNotCounted(t *testing.T) {
	st := core.State{
		Managers: map[string]string{"h1": "a", "h2": "b", "h3": "c"},
		Parts:    map[string][]core.PartRecord{"h2": {{Part: core.Part{Kind: core.StatePart, Health: core.HealthFull}}}},
	}
	s := &Server{Node: "h1", Cluster: unchanging{state: st}, Liveness: func() map[string]NodeLiveness {
		return map[string]NodeLiveness{"h1": {State: alive}, "h2": {State: alive}, "h3": {State: alive}}
	}}

	want := "2 of 3 managers alive (quorum 2): the next failure stops failover; h2 cannot store the Raft log"
	if got := s.managersOf(st).Warning; got != want {
		t.Errorf("got the warning %q, want %q", got, want)
	}
	want = "h2 is unable to store the Raft log"
	if err := s.canDecide([]string{"h1", "h2"}, "without h3"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}

	s.Cluster = unchanging{state: st, abstainer: "h3"}
	want = "1 of 3 managers alive (quorum 2): nothing can be decided; h2 and h3 cannot store the Raft log"
	if got := s.managersOf(st).Warning; got != want {
		t.Errorf("got the warning %q, want %q", got, want)
	}
}
