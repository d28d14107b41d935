package protocol

import (
	"errors"
	"testing"

	"github.com/hamgr/hamgr/hamgr/core"
)

// TestNewBackupAtOnce: a guest that loses its backup gets another one before its host has noticed that it
// was solo. Its output is open all the same while its memory is copied, which may take minutes.
func TestNewBackupAtOnce(t *testing.T) {
	h := &oneHost{T: t, order: &core.Protection{Order: core.Order{Domain: "g1", Mode: core.Buffer}, Owner: core.Owner{Primary: "h1", Backup: "h2", Phase: core.Syncing, Generation: 2}}}
	output := &Output{Network: h, Cluster: h}
	p := Primary{Node: "h1", Cluster: h, Machine: h, Stream: h, Output: output, Parts: []Part{output}}
	p.Run()
	if h.copies != 2 {
		t.Errorf("the guest's memory was copied %d times, not twice", h.copies)
	}
}

// oneHost is a host whose guest loses its first backup in the third epoch.
type oneHost struct {
	*testing.T
	Network // not all of it is used
	order   *core.Protection
	held    bool
	copies  int
	epochs  int
}

var errHungUp = errors.New("the backup hung up")

func (h *oneHost) Order() *core.Protection     { return h.order }
func (h *oneHost) Gone() Duty                  { return Stop }
func (h *oneHost) Await(*core.Protection) bool { return h.copies < 2 }
func (h *oneHost) Propose(core.Command) error  { return nil }
func (h *oneHost) Tell(core.Command) Answer    { return h }
func (h *oneHost) Refused() error              { return nil }
func (h *oneHost) Pause() bool                 { return true }

func (h *oneHost) State(bool) Guest            { return Running }
func (h *oneHost) Alone(core.Protection)       {}
func (h *oneHost) MayStart() bool              { return true }
func (h *oneHost) Start(core.Protection) error { return nil }
func (h *oneHost) Ran(core.Protection) bool    { return false }
func (h *oneHost) Started() uint64             { return 0 }
func (h *oneHost) End()                        { h.Error("the guest was ended") }

func (h *oneHost) Connect(core.Protection) error { return nil }
func (h *oneHost) Copy() error {
	if h.held {
		h.Error("the output is held during the copy")
	}
	if h.copies++; h.copies == 2 {
		return errHungUp
	}
	return nil
}

func (h *oneHost) Run() error {
	if h.epochs++; h.epochs < 3 {
		return nil
	}
	if !h.held {
		h.Error("the output is not held while the guest is protected")
	}
	next := *h.order
	next.Backup, next.Generation = "h3", next.Generation+2
	h.order = &next
	return errHungUp
}
func (h *oneHost) Capture(_ *Epoch, stopped func() error) error { return stopped() }
func (h *oneHost) Commit(*Epoch) error                          { return nil }
func (h *oneHost) HandOver(core.Command) error                  { return nil }
func (h *oneHost) Resume() error                                { return nil }
func (h *oneHost) Close()                                       {}
func (h *oneHost) Hangs() bool                                  { return false }

func (h *oneHost) Buffer() error         { return nil }
func (h *oneHost) Gate() error           { return nil }
func (h *oneHost) RemoveGate() error     { return nil }
func (h *oneHost) Hold() error           { h.held = true; return nil }
func (h *oneHost) Held() bool            { return h.held }
func (h *oneHost) EndEpoch(*Epoch) error { return nil }
func (h *oneHost) Release(*Epoch) error  { return nil }
func (h *oneHost) Open() error           { h.held = false; return nil }
func (h *oneHost) Leave()                {}

// TestHandedOverForNothing: a guest stands still, as its backup was to have it. Then its protection ends, and nobody
// else would let it run.
func TestHandedOverForNothing(t *testing.T) {
	for _, gone := range []Duty{Release, Stop, Fence} {
		h := &handedOver{gone: gone}
		output := &Output{Network: quiet{}, Cluster: h}
		p := Primary{Node: "h1", Cluster: h, Machine: h, Stream: h, Output: output, Parts: []Part{output}, leftPaused: true}
		if p.Run(); h.runs == (gone == Fence) {
			t.Errorf("duty %v: it runs: %v", gone, h.runs)
		}
	}
}

// handedOver is a host whose guest has no protection any more.
type handedOver struct {
	*oneHost
	gone Duty
	runs bool
}

func (h *handedOver) Order() *core.Protection { return nil }
func (h *handedOver) Gone() Duty              { return h.gone }
func (h *handedOver) Leave()                  { h.runs = true }
func (h *handedOver) End()                    {}

// quiet is a network about which nothing is asked.
type quiet struct{ Network }

func (quiet) Clear() {}
func (quiet) Leave() {}

// TestAStartThatFails: the guest was to be started without its memory, as its host was cut off. That host may
// have its copy still, and goes on with it.
func TestAStartThatFails(t *testing.T) {
	o := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h2", Phase: core.Recovering, Generation: 3}, Remarks: core.Remarks{ColdStart: true}}
	p := Primary{Node: "h2", Machine: noStart{}}
	for former, want := range map[string]core.Kind{"h1": core.GiveBack, "": core.MarkLost} {
		o.Former = former
		if c, known := p.start(o); !known || c.Kind != want || !c.Stopped {
			t.Errorf("with a copy on %q: %+v", former, c)
		}
	}
}

// noStart is a host that cannot start the guest.
type noStart struct{ *oneHost }

func (noStart) MayStart() bool              { return true }
func (noStart) State(bool) Guest            { return Crashed }
func (noStart) Start(core.Protection) error { return errors.New("there is no such kernel") }

// TestTheNewestDisksStay: the guest has run on its backup, and all hosts lost their power before the managers had heard of that.
// Its former host goes on with its copy, if it has one. Else the guest is the backup's again, with its newer disks.
func TestTheNewestDisksStay(t *testing.T) {
	o := core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h2", Phase: core.Recovering, Generation: 3}, Remarks: core.Remarks{Former: "h1"}}
	for ran, want := range map[bool]string{true: "h2", false: ""} {
		p := Primary{Node: "h2", Machine: ended{ran: ran}}
		if c, known := p.afterRestore(o); !known || c.Kind != core.GiveBack || c.Backup != want {
			t.Errorf("it ran: %v: %+v", ran, c)
		}
	}
	o.Primary, o.Former, o.Refused = "h1", "h2", map[string]string{"h2": "it does not run here"}
	p := Primary{Node: "h1", Machine: ended{ran: true}} // in former times
	if c, known := p.afterRestore(o); !known || c.Kind != core.GiveBack || c.Backup != "" {
		t.Errorf("given back for ever: %+v", c)
	}
}

// ended is a host on which the guest does not run.
type ended struct {
	*oneHost
	ran bool
}

func (ended) State(bool) Guest           { return Crashed }
func (e ended) Ran(core.Protection) bool { return e.ran }
