package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// failover is how soon a cluster acts, and that it does not act without need.
var failover = section{name: "failover", limit: 40 * time.Minute, run: measureFailover}

const (
	hostDeaths = 30
	qemuDeaths = 20
	drains     = 10
	busyFor    = 10 * time.Minute
)

func measureFailover(ctx context.Context, r *run) error {
	p, err := r.lab(ctx, 128)
	if err != nil {
		return err
	}
	defer p.Down()
	for _, step := range []func(*guestLab, context.Context) error{(*guestLab).hostDeaths, (*guestLab).qemuDeaths, (*guestLab).drains, (*guestLab).busy} {
		if err := step(p, ctx); err != nil {
			return fmt.Errorf("%w; logs are in %s/logs", err, p.Out)
		}
	}
	return nil
}

func (p *guestLab) hostDeaths(ctx context.Context) error {
	if text, err := p.Hamgr(ctx, "h1", "protect", "g1"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	var detect, restore, rest, first []float64
	leaders := 0.0
	for i := range hostDeaths {
		o, err := p.minimal().losePower(ctx, known)
		if err != nil {
			return err
		}
		p.say("power-off %d of %d: first reply after %.0f ms = detection %.0f + restoring %.1f + the client %.0f", i+1, hostDeaths, o.first, o.detect, o.restore, o.first-o.detect-o.restore)
		if o.leader {
			leaders++
		}
		detect, restore = append(detect, o.detect), append(restore, o.restore)
		first, rest = append(first, o.first), append(rest, o.first-o.detect-o.restore)
	}
	parts := map[string]float64{"detection_p50": median(detect), "restoring_p50": median(restore), "client_p50": median(rest),
		"detection_p99": quantile(detect, 0.99), "restoring_p99": quantile(restore, 0.99), "client_p99": quantile(rest, 0.99), "leaders_lost": leaders}
	for _, f := range []Figure{
		{Name: "power-off to decision, p50", Value: median(detect), How: "to the time in the failover's Raft entry, with the defaults"},
		{Name: "power-off to decision, p99", Value: quantile(detect, 0.99), How: "the worst but none of so few"},
		{Name: "power-off to first reply, p50", Value: median(first), Parts: parts,
			How: "on the TCP connection that was there before, asked every 8 ms on the average; client: what both ends retransmit when"},
		{Name: "power-off to first reply, p99", Value: quantile(first, 0.99), Parts: parts, How: "the worst but none of so few"},
	} {
		f.Unit, f.Samples = "ms", hostDeaths
		if err := p.Add(f); err != nil {
			return err
		}
	}
	return nil
}

// qemuDeaths kills QEMU under the guest; its host lives.
func (p *guestLab) qemuDeaths(ctx context.Context) error {
	var found []float64
	for i := range qemuDeaths {
		g, err := p.protectedAgain(ctx, "h1", 0)
		if err != nil {
			return err
		}
		text, err := p.Run(ctx, g.Primary, `pid=$(pgrep -x qemu-system-x86); date +%s%N; kill -9 $pid`)
		if err != nil {
			return fmt.Errorf("%w: %s", err, text)
		}
		ns, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		if err != nil {
			return err
		}
		if _, err := p.protectedAgain(ctx, "h1", g.Generation); err != nil {
			return err
		}
		decided, _, err := p.LastFailover(ctx, "h1")
		if err != nil {
			return err
		}
		found = append(found, ms(decided.Sub(time.Unix(0, ns))))
		p.say("QEMU killed, %d of %d: decision after %.1f ms", i+1, qemuDeaths, found[i])
	}
	return p.Add(Figure{Name: "QEMU killed to decision, p50", Value: median(found), Unit: "ms", Samples: len(found),
		Parts: map[string]float64{"min": quantile(found, 0), "max": quantile(found, 1)}, How: "kill -9 on the primary's host, to the time in the failover's Raft entry"})
}
