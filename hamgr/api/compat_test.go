package api

import (
	"context"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

// releasedAgent has the signature of MeetFunction that the deprecated interface requires.
type releasedAgent struct{ Agent }

func (releasedAgent) MeetFunction(_ context.Context, name string, _ uint64, peer string) (uint16, string, error) {
	return 7, name + " met " + peer, nil
}

func TestDeprecatedAgentStillAnswers(t *testing.T) {
	s := &Server{Agent: Unsealing(releasedAgent{}, nil)}
	s.Handler()
	got, err := s.Host.MeetFunction(t.Context(), "nat", apiv1.FunctionMeeting{Generation: 3, Certificate: "c"})
	check.Must(t, err)
	if want := (apiv1.FunctionMeeting{Generation: 3, Certificate: "nat met c", Port: 7}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
