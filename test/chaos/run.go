package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hamgr/hamgr/hamgr/agent/trace"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/internal/slowguest"
)

const (
	requestEvery = 25 * time.Millisecond // of each of the eight flows of a guest; with several guests they share this
	quietEvery   = time.Second           // the same in one run of quietRuns, for guests that have long epochs
	quietRuns    = 3
	gaveUp       = 12 * time.Second // lost for so long, a guest does not come back: core.LostAfter, and a little
	noticesStart = 5 * time.Second  // a guest that stays off for this long was not started
	settle       = time.Second      // after the last fault, for what it may lead to
)

// once lets one schedule happen to guests that are well, and judges all since. An error
// says that no verdict can be given.
func (w *world) once(ctx context.Context, n int, seed uint64, steps []step) (v verdict, err error) {
	v = verdict{Run: n, Steps: steps}
	for _, g := range w.guests {
		v.Guests = append(v.Guests, &fate{Guest: g.Name})
	}
	if err := w.WaitCluster(ctx); err != nil { // hosts that were booted are back
		v.Guests[0].Unserved = "before the run: " + err.Error()
		return v, nil
	}
	defer w.abort()
	for _, g := range w.guests {
		w.ask(g, seed+uint64(n))
	}
	v.from = time.Now()
	defer w.judgePreparation(&v)
	for i, g := range w.guests {
		why := w.well(ctx, g)
		if why != nil && g.rollsBack() { // A busy machine may have caused a move, which breaks its connections.
			g.clients.Abort()
			w.ask(g, seed+uint64(n))
			why = w.well(ctx, g)
		}
		if why == nil && w.isLarge(g) {
			why = cmp.Or(w.loadLarge(ctx, g), w.well(ctx, g))
		}
		if why != nil {
			v.Guests[i].Unserved = "before the run: " + why.Error()
			return v, nil
		}
	}
	defer w.removeTwins(ctx)
	if err := w.startTwins(ctx); err != nil {
		return v, err
	}
	if v.Departures, err = w.expectDepartures(ctx, steps); err != nil {
		return v, err
	}
	if err := w.fillHosts(ctx); err != nil {
		return v, err
	}
	if err := w.stillProtected(ctx); err != nil {
		return v, err
	}
	stopSampling := slowguest.Watch(ctx, w.hosts(), w.guestNames(), w.PathOn)
	defer stopSampling()
	v.injected = time.Now()
	w.runs++
	in := injector{executor: w, site: w.site, now: w.now, id: fmt.Sprint("run", w.runs), allowance: w.large.Allowance()}
	in.departures = v.Departures
	endWatch := w.watchPlannedWork(ctx, steps)
	v.Faults, err = in.inject(ctx, steps)
	if exposed := endWatch(); exposed != nil {
		v.Guests[0].broken("%v", exposed)
	}
	if err != nil {
		return v, err
	}
	if err := w.freeHosts(ctx); err != nil {
		return v, err
	}
	w.undrain(ctx, v.Faults)
	if stranded, err := w.stranded(&v); v.stuck() || stranded || err != nil {
		return v, err
	}
	v.requireFault()
	stopped := time.Now()
	if err := sleep(ctx, settle); err != nil {
		return v, err
	}
	why, err := w.again(ctx, &v, stopped, seed+uint64(n))
	if err == nil && errors.Join(why...) == nil && slices.ContainsFunc(v.Faults, func(d done) bool { return d.Stays }) {
		if err = in.rest(ctx, v.Faults); err == nil {
			why, err = w.again(ctx, &v, stopped, seed+uint64(n))
		}
	}
	if err == nil && errors.Join(why...) == nil && v.hitStorage() && !v.bad() {
		if err = w.switchToReplicas(ctx, &v); err == nil {
			why, err = w.again(ctx, &v, stopped, seed+uint64(n))
		}
	}
	if err != nil {
		return v, err
	}
	w.judgeImages(ctx, &v, why)
	w.compareReplicas(ctx, &v, why)
	if errors.Join(why...) == nil {
		w.awaitRepair(ctx, &v)
	}
	return v, w.judge(&v, why, stopSampling())
}

// judgePreparation checks the frames, responses and records of a run that has ended before its first fault. A busy
// machine can cause failovers too.
func (w *world) judgePreparation(v *verdict) {
	if !v.injected.IsZero() {
		return
	}
	events, err := w.Traces()
	for i, g := range w.guests {
		f := v.Guests[i]
		if err != nil {
			f.Unjudged = append(f.Unjudged, err.Error())
		}
		for _, x := range g.clients.Abort() {
			if x.RolledBack && !g.rollsBack() {
				f.broken("client %s: %s", x.Flow, x.Error)
			}
		}
		if g.records != nil {
			var missing time.Time
			if f.Booted, missing = g.records.Since(); !missing.IsZero() && g.mode() != core.Checkpoint {
				f.broken("its disks lack what it had called written at %s", missing.Format(time.StampMilli))
			}
		}
		g.judge(f, v.from, events, nil, nil)
		f.checkNotGone()
	}
}

// checkNotGone records a violation if the preparation has left the guest lost or off.
func (f *fate) checkNotGone() {
	if now := standingAt(f.story, time.Now()); now.Phase == core.Lost || now.Phase == core.Off {
		f.broken("before the run: the cluster says that the guest is %s", now.Phase)
	}
}

// stillProtected waits for the replicas that the load of the preparations has cost. A fault would miss its target.
func (w *world) stillProtected(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, w.bound)
	defer cancel()
	for _, g := range w.guests {
		if err := protected(ctx, g.now, look); err != nil {
			return fmt.Errorf("before the run: %s: %w", g.Name, err)
		}
	}
	return nil
}

// again waits until all guests have recovered from the faults, and checks their writes.
func (w *world) again(ctx context.Context, v *verdict, stopped time.Time, seed uint64) ([]error, error) {
	why := make([]error, len(w.guests))
	for i, g := range w.guests {
		f := v.Guests[i]
		f.mayLoseUnsynced = w.mayLoseUnsynced(v)
		if err := w.revive(ctx, g, f, v.from, seed); err != nil {
			return nil, err
		}
		why[i] = w.well(ctx, g)
		f.RecoveryMS = ms(time.Since(stopped))
		w.evictDisks()
		if g.checkIOErrors(ctx, f, v.Faults, why[i]); f.Lost {
			why[i] = errLost
		} else if why[i] == nil {
			g.checkDisk(ctx, f)
		} else if v.hitStorage() && !errors.Is(why[i], errLost) { // Damaged disks can be why it gets no replica.
			limited, cancel := context.WithTimeout(ctx, extra)
			g.checkDisk(limited, f)
			cancel()
		}
	}
	return why, nil
}

// revive boots a lost guest from its disks, as its user would. It also replaces the clients of a guest that has
// rebooted, or has moved without holding its output, because their connections are broken.
func (w *world) revive(ctx context.Context, g *guest, f *fate, from time.Time, seed uint64) error {
	over, cancel := context.WithTimeout(ctx, w.bound)
	defer cancel()
	now := func() (standing, error) {
		o, err := g.now()
		// QEMU exits if a guest suspends during a checkpoint. The guest then sleeps on its backup host.
		if err == nil && o.Primary != "" {
			_, _ = w.run(over, o.Primary, "virsh -q dompmwakeup "+g.Name)
		}
		return o, err
	}
	err := protected(over, now, look)
	if errors.Is(err, errOff) {
		if f.Booted = true; !w.start(over, g, f) {
			return nil
		}
		err = protected(over, now, look)
	}
	if errors.Is(err, errLost) && g.records != nil { // The function well reports any other problem.
		f.Revived = true
		text, err := w.Tell(over, w.awake(), "failover", g.Name, "--yes")
		if strings.Contains(text, "start --lose-newer-writes "+g.Name) {
			f.offered = w.offeredUntil(over, g)
			text, err = w.Tell(over, w.awake(), "start", "--lose-newer-writes", g.Name)
		}
		if err != nil {
			f.broken("nobody can boot it from its disks: %s", text)
			return nil
		}
		f.Booted = true // A guest without records has no other evidence of its boot.
		_ = protected(over, now, look)
	}
	events, err := w.Traces()
	if err != nil {
		return err
	}
	f.story = story(events, g.Name)
	if g.records != nil {
		// Only a response shows whether it has booted, which may take minutes.
		for answers := false; !answers && over.Err() == nil; {
			answers = g.records.More(over, 1) == nil
		}
		booted, missing := g.records.Since()
		f.Booted = f.Booted || booted
		if !missing.IsZero() {
			f.missing = missing
		}
	}
	if !f.Booted && (!g.rollsBack() || failovers(f.story, from) == 0) {
		return nil
	}
	g.clients.Abort()
	g.Anew = time.Now()
	w.ask(g, seed)
	return nil
}

// start starts a guest that is off, and reports whether it succeeded. It discards newer writes only if hamgr offers no
// alternative.
func (w *world) start(ctx context.Context, g *guest, f *fate) bool {
	var text string
	for ctx.Err() == nil {
		var err error
		text, err = w.Tell(ctx, w.awake(), "start", g.Name)
		if strings.Contains(text, "start --lose-newer-writes "+g.Name) {
			f.Revived, f.offered = true, w.offeredUntil(ctx, g)
			text, err = w.Tell(ctx, w.awake(), "start", "--lose-newer-writes", g.Name)
		}
		if now, _ := g.now(); err == nil || now.Phase != core.Off {
			return true
		}
		_ = sleep(ctx, settle)
	}
	f.broken("it is off, and nobody can start it: %s", text)
	return false
}

// checkDisk checks that the guest's disks have its acknowledged writes. Writes may be lost in checkpoint mode, and if
// they exist only on an unreachable host.
func (g *guest) checkDisk(ctx context.Context, f *fate) {
	if g.records == nil {
		return
	}
	if g.mode() == core.Checkpoint {
		if _, err := g.records.CheckBlocks(ctx); err != nil {
			f.broken("%v", err)
		}
		return
	}
	if until := f.guaranteedUntil(); !f.missing.IsZero() && (!f.Revived || !f.missing.After(until)) {
		f.broken("its disks lack what it had called written at %s", f.missing.Format(time.StampMilli))
	}
	f.missing = time.Time{}
	s, err := g.records.Check(ctx)
	if f.Records = s.Records; err != nil {
		f.broken("%v", err)
	}
}

// ask begins to ask a guest.
func (w *world) ask(g *guest, seed uint64) {
	every := requestEvery * time.Duration(len(w.guests))
	if seed%quietRuns == 0 {
		every = quietEvery
	}
	g.clients = g.Load(every, seed)
}

// abort ends all clients.
func (w *world) abort() {
	for _, g := range w.guests {
		if g.clients != nil {
			g.clients.Abort()
		}
	}
}

// errLost says that the guest is given up.
var errLost = errors.New("the cluster says that the guest is lost")

// errOff means that the guest is off until its user starts it.
var errOff = errors.New("the cluster says that the guest is off")

// well waits until the guest is protected and answers every client.
func (w *world) well(ctx context.Context, g *guest) error {
	ctx, cancel := context.WithTimeout(ctx, w.bound)
	defer cancel()
	if err := protected(ctx, g.now, look); err != nil {
		return err
	}
	w.paceDisks(ctx, g)
	if err := g.clients.Answered(ctx, 3); err != nil {
		return err
	}
	return protected(ctx, g.now, look) // still, or again
}

// protected waits until the guest is, or is given up.
func protected(ctx context.Context, now func() (standing, error), every time.Duration) error {
	began := time.Now()
	var lost time.Time
	for {
		o, err := now()
		switch {
		case err == nil && o.Phase == core.Protected:
			return nil
		case o.Phase != core.Lost && o.Phase != core.Off:
			lost = time.Time{}
		case lost.IsZero():
			lost = time.Now()
		case o.Phase == core.Off && time.Since(lost) > noticesStart:
			return errOff
		case time.Since(lost) > gaveUp:
			return errLost
		}
		if sleep(ctx, every) != nil {
			return fmt.Errorf("not protected within %.0f s: %s on %s (%v)", time.Since(began).Seconds(), o.Phase, o.Primary, err)
		}
	}
}

// judge fills in a verdict. why is what kept each guest from being well again.
func (w *world) judge(v *verdict, why []error, vCPUs map[string][]slowguest.Sample) error {
	events, err := w.Traces()
	if err != nil {
		return err
	}
	var flows [][]load.Result
	for i, g := range w.guests {
		v.Guests[i].stopWatching() // Once the other clients have stopped, one slow flow would look like an outage.
		end := g.clients.Stop
		if why[i] != nil {
			end = g.clients.Abort
		}
		flows = append(flows, end())
	}
	for i, g := range w.guests {
		f := v.Guests[i]
		for _, d := range v.Faults {
			if d.concerns(g.Name) {
				f.faults = append(f.faults, d)
			}
		}
		v.deaf = g.judge(f, v.from, events, flows[i], why[i]) || v.deaf
		// Incomplete frames excuse nothing, and neither do those from a time in which a clock was set.
		if frames, macs, err := g.Frames(v.from); err == nil && !f.jumped() {
			f.evidence = slowguest.Evidence{MACs: macs, Frames: frames, Samples: vCPUs[g.Name]}
		}
		f.checkAvailability(g.mode(), v.Faults, v.injected, w.slowdown())
		if g.twin != nil {
			f.compareWithTwin(g.mode(), w.setup, v, g.twin.stop())
		}
		f.checkMoves(v.Faults, v.injected)
		f.checkReachable(v.Departures, v.Faults)
	}
	w.Forget(v.from)
	return nil
}

// judge fills in what became of a guest. It says whether no frames were heard.
func (g *guest) judge(f *fate, from time.Time, events []trace.Event, flows []load.Result, why error) (deaf bool) {
	f.asks, f.story = g.history.take(), story(events, g.Name)
	f.excused(why)
	if f.Booted && g.mode() != core.ModeRestart && !slices.ContainsFunc(f.faults, func(d done) bool { return mayEnd(d.fault, catalogue.EndsMemory) }) && !lossAllowed(f.faults, f.story) {
		f.broken("it has booted, and these faults do not explain it")
	}
	f.outageSeen(from)
	for _, x := range flows {
		if x.Error != "" && why == nil {
			f.broken("client %s: %s", x.Flow, x.Error)
		}
	}
	g.answers(f)
	if f.jumped() { // what a host traced and heard is by a clock that was set
		f.Unjudged = append(f.Unjudged, clockWasSet)
		return false
	}
	rep, err := g.Check(from)
	if err != nil {
		f.Unjudged = append(f.Unjudged, err.Error())
		return true
	}
	if rep.Seen == 0 {
		f.Unjudged = append(f.Unjudged, "frames: none were recorded")
	}
	f.frames(rep)
	return false
}

// answers judges what all clients were told together.
func (g *guest) answers(f *fate) {
	if f.Booted || f.Moved > 0 && g.rollsBack() {
		f.Unjudged = append(f.Unjudged, ledgerWasReset)
		g.place = place{}
		return
	}
	r, end := linearize(g.place, f.asks)
	g.place = end
	switch r {
	case porcupine.Illegal:
		f.broken("no single ledger could have given these answers")
	case porcupine.Unknown:
		f.Unjudged = append(f.Unjudged, "the ledger's history takes too long to check")
	}
}

// keep saves the evidence of a run about the guests that it ended badly for.
func (w *world) keep(v verdict, dir string) (err error) {
	for i, f := range v.Guests {
		if f.bad() || f.Lost {
			to := filepath.Join(dir, f.Guest)
			err = errors.Join(err, w.guests[i].Save(to, v.from), f.plot(filepath.Join(to, "timeline.png"), v.from))
		}
	}
	return err
}

// undrain returns the drained hosts to service, in case another fault has kept them from doing that themselves.
func (w *world) undrain(ctx context.Context, faults []done) {
	for _, d := range faults {
		if d.Fault == hostDrained && d.Host != "" {
			wait.Within(ctx, w.bound, settle, func() bool {
				_, err := w.Hamgr(ctx, w.awake(), "undrain", d.Host)
				return err == nil
			})
		}
	}
}
