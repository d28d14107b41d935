package programs

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

// MeetFunction tells the local program to accept the master with the given certificate. It waits until the program is
// ready for that, and returns the program's port and certificate.
func (f *Functions) MeetFunction(ctx context.Context, name string, q apiv1.FunctionMeeting) (
	apiv1.FunctionMeeting, error,
) {
	generation, peer := q.Generation, q.Certificate
	f.mu.Lock()
	x := f.instance(name)
	if generation >= x.peer.generation {
		x.peer = peerInfo{generation: generation, certificate: peer}
	}
	f.mu.Unlock()
	f.wake()

	for {
		here := f.status(name)
		switch {
		case here != nil && here.Generation == generation && here.Peer == peer:
			return apiv1.FunctionMeeting{Generation: generation, Certificate: here.Certificate, Port: here.Port}, nil
		case here != nil && here.Generation > generation:
			return q, fmt.Errorf("%s is at generation %d here, which is newer than %d",
				name, here.Generation, generation)
		}
		if wait.Sleep(ctx, retryInterval/4) != nil {
			return q, fmt.Errorf("the program of %s on %s has not received generation %d yet",
				name, f.node.Name, generation)
		}
	}
}
