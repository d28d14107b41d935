package guestnet

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// While all is well, a round is one echo request to one other host. A missing reply proves nothing, because that host
// may be down or slow. The worker then surveys all hosts instead: it sends each a probe, and asks it over the
// management network to count the probes that have arrived and to send one back. A loss counts only between two such
// answers.

const (
	roundInterval = time.Second
	// answerTimeout keeps a host that is down from delaying the next round.
	answerTimeout = 900 * time.Millisecond
	// burst is the number of probes in each direction after a loss, so that congestion is not mistaken for a failure.
	burst = 3
	// After quickSurveys rounds without a connection, only one round in slowSurveyEvery has a survey.
	quickSurveys, slowSurveyEvery = 60, 5
)

// exchange is another host's answer in one round.
type exchange struct {
	apiv1.NetworkProbeReply
	own      apiv1.ProbeAddress // zero if this host could not take part
	returned uint64             // how many probes have arrived from that host
}

// probe runs one round.
func (w *worker) probe(ctx context.Context) {
	if w.echo() || !w.surveyIsDue() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	state := w.State()
	peers := w.peers(state)
	if len(peers) == 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.exchanges = nil
		w.conclude(alone)
		return
	}

	request := w.sendProbes(peers)
	replies := hosts.Ask(peers, func(peer string) (apiv1.NetworkProbeReply, error) {
		return w.Host(state.Nodes[peer]).ProbeNetwork(ctx, request)
	})
	w.finishSurvey(request.From, replies)
}

// echo completes the round if the partner has answered the last echo request, and reports whether it has.
func (w *worker) echo() bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.wire == nil || w.partner.MAC == "" || w.wire.echoes(w.partner) == w.echoes {
		w.partner = apiv1.ProbeAddress{}
		return false
	}
	w.exchanges = nil
	w.conclude(connected)
	return true
}

func (w *worker) surveyIsDue() bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.unconnected++
	return w.device != "" && (w.unconnected <= quickSurveys || w.unconnected%slowSurveyEvery == 0)
}

// conclude passes the outcome of a round to the judge. The caller holds the lock.
func (w *worker) conclude(result outcome) {
	if result == connected {
		w.successes++
		w.unconnected, w.echoes = 0, w.wire.echoes(w.partner)
		w.wire.send(w.partner, echoRequest)
	}

	w.observeClients()
	if result == connected || w.judge.last == connected { // That traffic may have preceded a fault.
		w.servedAt, w.probedAt = time.Time{}, time.Now()
	}
	if time.Since(w.servedAt) < servedFor {
		result = served
	}
	w.judge.round(result, time.Now())
	w.publish()
}

// peers returns the other hosts that have reported the network.
func (w *worker) peers(state core.State) []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(state.Parts)), func(host string) bool {
		return host == w.Node || reported(state, host, w.name).Name == ""
	})
}

// sendProbes sends probes to those peers whose addresses the previous round has found, and returns the request for all.
func (w *worker) sendProbes(peers []string) apiv1.NetworkProbe {
	w.mu.Lock()
	defer w.mu.Unlock()

	request := apiv1.NetworkProbe{Network: w.name}
	if w.wire == nil {
		return request
	}
	request.From, request.Frames = w.wire.address(), 1
	if w.judge.proven {
		request.Frames = burst
	}
	for _, peer := range peers {
		if before, known := w.exchanges[peer]; known {
			w.send(before.Address, request.Frames)
		}
	}
	return request
}

func (w *worker) send(to apiv1.ProbeAddress, frames int) {
	for range min(frames, burst) {
		w.wire.send(to, counted)
	}
}

// answer is the other host's part of a survey.
func (w *worker) answer(request apiv1.NetworkProbe) (apiv1.NetworkProbeReply, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.wire == nil {
		return apiv1.NetworkProbeReply{}, nil
	}
	received, err := w.wire.received(request.From)
	if err != nil {
		return apiv1.NetworkProbeReply{}, err
	}
	w.send(request.From, request.Frames)
	return apiv1.NetworkProbeReply{
		Address: w.wire.address(), Received: received, Successes: w.successes, Guests: joinMACs(w.users.macs),
	}, nil
}

// finishSurvey evaluates the other hosts' answers. own is the address from which the probes were sent.
func (w *worker) finishSurvey(own apiv1.ProbeAddress, replies map[string]apiv1.NetworkProbeReply) {
	w.mu.Lock()
	defer w.mu.Unlock()

	exchanges := map[string]exchange{}
	for peer, reply := range replies {
		switch {
		case reply.Address.MAC == "": // The peer has no link.
		case w.wire == nil && w.judge.problem == "": // This host has a link, but no way to send probes.
		case w.wire == nil || w.wire.address() != own:
			exchanges[peer] = exchange{NetworkProbeReply: reply}
		default:
			if returned, err := w.wire.received(reply.Address); err == nil {
				exchanges[peer] = exchange{reply, own, returned}
			}
		}
	}

	result, partner := compare(w.exchanges, exchanges)
	w.exchanges, w.partner = exchanges, exchanges[partner].Address
	if result == lost || result == lostByAll {
		w.overhearGuests()
	}
	w.conclude(result)
}

// compare returns what has happened between two rounds, and a host with which probes have passed, if there is one.
func compare(previous, current map[string]exchange) (_ outcome, partner string) {
	unreached, othersConnected := 0, false
	for peer, now := range current {
		switch before := previous[peer]; {
		case now.own.MAC == "" || now.own != before.own || now.Address != before.Address:
		case now.Received != before.Received && now.returned != before.returned:
			return connected, peer
		default:
			unreached++
			othersConnected = othersConnected || now.Successes != before.Successes
		}
	}

	switch {
	case unreached > 1 && othersConnected:
		return isolated, ""
	case unreached > 1:
		return lostByAll, ""
	case unreached > 0:
		return lost, ""
	case len(current) > 0:
		return pending, ""
	}
	return untested, ""
}
