package protocol

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// gatedBuffer is a buffer that is open or holds, behind a gate that may fail.
type gatedBuffer struct {
	bypassedBuffer
	noGate      error
	held, ended bool
}

func (b *gatedBuffer) Gate() error           { return b.noGate }
func (b *gatedBuffer) Held() bool            { return b.held }
func (b *gatedBuffer) EndEpoch(*Epoch) error { b.ended = true; return nil }

func TestOnlyAWorkingBufferGetsExemptionsAndEpochs(t *testing.T) {
	noGate := errors.New("no gate")
	for name, test := range map[string]struct {
		mode   core.Mode
		buffer gatedBuffer
		want   bool
	}{
		"buffer mode":     {core.Buffer, gatedBuffer{held: true}, true},
		"checkpoint mode": {core.Checkpoint, gatedBuffer{}, false},
		"no gate":         {core.Checkpoint, gatedBuffer{held: true, noGate: noGate}, false},
	} {
		b, e := &test.buffer, &Epoch{Order: router}
		e.Order.Mode = test.mode
		o := Output{Network: b, Bypass: b}
		for _, err := range []error{o.Ready(e.Order), o.Stopped(e)} {
			if !errors.Is(err, b.noGate) || b.ended != test.want || (b.traffic != nil) != test.want {
				t.Errorf("%s: got %v and %+v, want the buffer used = %t", name, err, b, test.want)
			}
		}
	}

	restarts := router
	restarts.OnLoss = core.OnLossRestart
	if err := (&Output{Network: &gatedBuffer{noGate: noGate}}).Ready(restarts); !errors.Is(err, noGate) {
		t.Errorf("got %v for a guest that needs both a gate and a buffer, want the gate's error", err)
	}
}
