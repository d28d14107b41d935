package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// workloads is what protection costs an ordinary guest: a Debian that virt-install has made, as it is and after hamgr tune.
var workloads = section{name: "workloads", limit: 40 * time.Minute, run: measureWorkloads}

var (
	workloadSeconds = flag.Int("seconds", 2, "section workloads: time for each of them")
	workloadRounds  = flag.Int("rounds", 2, "section workloads: turns of each kind of protection")
)

// protection is a way to protect the guest.
type protection struct {
	name string // at the end of its figures
	mode way
}

var (
	byDefault   = protection{"default", buffer}
	tuned       = protection{"tuned", buffer}
	restartMode = protection{"restart", restart} // of the tuned guest
)

// workload is something that people do with a guest. Times are compared by their difference, anything else by its ratio.
type workload struct {
	name, unit string
	target     *Target // for a tuned guest
	how        string
	client     string // a script on the client host that prints the number, and maybe those of the next ones, which have none
	guest      string // one in the guest, before that
}

const (
	half = "GET from nginx over 256 connections at random times, half as many a second as the guest without protection answered 64 clients: "
	due  = " of the time from when a request was due to its answer"
	// Buffers of the connections from now on: the kernel's defaults, and larger ones.
	small = "cd /proc/sys/net/ipv4; echo 4096 16384 4194304 > tcp_wmem; echo 4096 131072 6291456 > tcp_rmem; "
	large = "cd /proc/sys/net/ipv4; echo 4096 16384 33554432 > tcp_wmem; echo 4096 131072 33554432 > tcp_rmem; "
	// The lab's machine may have another congestion control than a kernel's default. A connection's first seconds are its slow start.
	upload   = "sleep 1; iperf3 -C cubic -f m -c $guest -O 3 -t $seconds | awk '/receiver/ {print $(NF-2)}'"
	download = "sleep 1; iperf3 -R -C cubic -f m -c $guest -O 3 -t $seconds | awk '/receiver/ {print $(NF-2)}'"
	get      = "/opt/hamgr/bin/workload -for ${seconds}s -clients $clients -rate $rate get $guest:80"
	wrk      = "wrk -t1 -c$clients -d$seconds http://$guest/ | awk '/^Requests.sec/ {print $2}'"
)

var workloadList = []workload{
	{"latency", "ms", AtMost(5), "GET from nginx over one connection, 20 a second at random times: median", "clients=1 rate=20; " + get, ""},
	{"nginx_8", "per_s", nil, "wrk, 8 clients", "clients=8; " + wrk, ""},
	{"nginx_64", "per_s", AtLeast(0.5), "wrk, 64 clients", "clients=64; " + wrk, ""},
	{"nginx_256", "per_s", nil, "wrk, 256 clients", "clients=256; " + wrk, ""},
	{"half_load_latency", "ms", AtMost(10), half + "median" + due, "clients=256 rate=$half; " + get, ""},
	{"half_load_latency_p99", "ms", nil, half + "p99" + due, "", ""},
	{"half_load_served", "share", AtLeast(0.99), half + "how many were answered in that time", "", ""},
	{"download", "mbit_per_s", nil, "iperf3, one connection", small + download, small},
	{"upload", "mbit_per_s", nil, "iperf3, one connection", upload, ""},
	{"download_large_buffers", "mbit_per_s", AtLeast(0.8), "iperf3, one connection, TCP buffers of up to 32 MiB at both ends", large + download, large},
	{"upload_large_buffers", "mbit_per_s", AtLeast(0.3), "iperf3, one connection, TCP buffers of up to 32 MiB at both ends", upload, ""},
	{"pgbench", "per_s", nil, "transactions of 8 clients", "t=$((3*seconds)); /opt/debian/pgbench -n -h $guest -U postgres -c 8 -T $t bench | awk '/actually processed/ {print $NF/'$t'}'", ""},
	{"random_writes", "per_s", nil, "4 KiB each, 16 at a time, past the guest's cache", "", "/root/workload -for ${seconds}s write /root/noise"},
}

// turn has the results of all workloads, by their names.
type turn map[string]float64

// workloadLab is a lab with that guest on h1.
type workloadLab struct {
	*run
	*testbed.Bed
	half float64 // of the requests a second that the guest answered 64 clients when it was last without protection
	lost int     // protections that ended by themselves
}

func measureWorkloads(ctx context.Context, r *run) error {
	r.say("a lab of three hosts, and a Debian guest of virt-install's")
	bed, err := testbed.Up(ctx, testbed.Options{Hosts: 3, Debian: true, Out: r.out, Programs: []string{"test/bench/workload"}, Progress: io.Discard})
	if err != nil {
		return err
	}
	defer bed.Down()
	w := &workloadLab{run: r, Bed: bed}
	w.Values = map[string]float64{}
	if err := w.StartDebian(ctx, func(what string) { r.say("%s", what) }); err != nil {
		return err
	}
	if err := w.FillDatabase(ctx); err != nil {
		return err
	}
	if _, err := w.Host("client").Exec(ctx, "sh", "-c", w.CopyToDebian("/opt/hamgr/bin/workload", "/root/workload")); err != nil {
		return err
	}
	if err := w.compare(ctx, byDefault); err != nil {
		return err
	}
	if err := w.tune(ctx); err != nil {
		return err
	}
	if err := w.compare(ctx, tuned, restartMode); err != nil {
		return err
	}
	return errors.Join(w.draw(), w.failover(ctx),
		w.Add(Figure{Name: "protections_lost", Value: float64(w.lost), Target: AtMost(0), Samples: 3 * *workloadRounds, How: "the guest went on without a replica, though nothing had failed"}))
}

// tune has the guest boot with the definition that hamgr proposes.
func (w *workloadLab) tune(ctx context.Context) error {
	text, err := w.Hamgr(ctx, "h1", "tune", "debian", "--yes")
	if err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	w.say("hamgr tune debian --yes; the guest boots again")
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	if _, err := w.Host("h1").Exec(ctx, "sh", "-c", "virsh -q shutdown debian; until virsh domstate debian | grep -q off; do sleep 0.2; done; virsh -q start debian"); err != nil {
		return err
	}
	for {
		text, err := w.InDebian(ctx, "pg_isready -q")
		if err == nil {
			return nil
		}
		if wait(ctx, time.Second) != nil {
			return fmt.Errorf("the tuned guest does not boot: %w: %s", err, text)
		}
	}
}

// compare has the guest do everything in these ways, and without protection before and after each: the machine's own speed changes.
// Turns that were finished before an error count.
func (w *workloadLab) compare(ctx context.Context, ways ...protection) (err error) {
	if text, err := w.InDebian(ctx, "iperf3 -s -D >/dev/null 2>&1 </dev/null"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	if _, err := w.turn(ctx, unprotected, 1); err != nil { // the emulator translates the guest's programs first
		return err
	}
	before, err := w.turn(ctx, unprotected, *workloadSeconds)
	if err != nil {
		return err
	}
	without, with := map[protection][]turn{}, map[protection][]turn{}
	defer func() {
		for _, p := range ways {
			if len(with[p]) > 0 {
				err = errors.Join(err, w.add(p, without[p], with[p]))
			}
		}
	}()
	for i := range *workloadRounds {
		for _, p := range ways {
			t, err := w.protectedTurn(ctx, p.mode)
			if err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
			after, err := w.turn(ctx, unprotected, *workloadSeconds)
			if err != nil {
				return err
			}
			between, said := turn{}, ""
			for _, l := range workloadList {
				between[l.name] = (before[l.name] + after[l.name]) / 2
				said += fmt.Sprintf(" %s %.3g (%.3g)", l.name, t[l.name], between[l.name])
			}
			without[p], with[p], before = append(without[p], between), append(with[p], t), after
			w.say("round %d of %d, %s (without protection):%s", i+1, *workloadRounds, p.name, said)
		}
	}
	return nil
}

// turn runs all workloads. A guest without protection says what half of its load is.
func (w *workloadLab) turn(ctx context.Context, mode way, seconds int) (t turn, err error) {
	t = turn{}
	var numbers []float64
	for _, l := range workloadList {
		if l.name == "half_load_latency" && mode == unprotected {
			w.half = t["nginx_64"] / 2
		}
		if l.guest+l.client != "" {
			if numbers, err = w.sample(ctx, l, seconds); err != nil {
				return nil, err
			}
		}
		if len(numbers) == 0 {
			return nil, fmt.Errorf("%s: the workload before it printed too few numbers", l.name)
		}
		t[l.name], numbers = numbers[0], numbers[1:]
	}
	return t, nil
}

// sampleAttempts is how often a workload may fail before the run does. iperf3's server, for one, takes a moment to listen again.
const sampleAttempts = 3

// sample runs a workload, and returns the numbers that it printed: at least one.
func (w *workloadLab) sample(ctx context.Context, l workload, seconds int) (numbers []float64, err error) {
	for range sampleAttempts {
		if numbers, err = w.sampleOnce(ctx, l, seconds); err == nil {
			return numbers, nil
		}
		w.say("%v", err)
		if wait(ctx, time.Second) != nil {
			break
		}
	}
	return nil, err
}

func (w *workloadLab) sampleOnce(ctx context.Context, l workload, seconds int) (numbers []float64, err error) {
	settings, text := fmt.Sprintf("guest=%s seconds=%d half=%f; ", lab.DebianIP, seconds, w.half), ""
	if l.guest != "" {
		text, err = w.InDebian(ctx, settings+l.guest)
	}
	if l.client != "" && err == nil {
		text, err = w.Host("client").Exec(ctx, "sh", "-c", settings+l.client)
	}
	if err != nil || strings.TrimSpace(text) == "" {
		return nil, fmt.Errorf("%s: %w in %q", l.name, cmp.Or(err, errors.New("no number")), text)
	}
	for field := range strings.FieldsSeq(text) {
		n, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return nil, fmt.Errorf("%s: %w in %q", l.name, err, text)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// protectedTurn also has what hamgr says of it.
func (w *workloadLab) protectedTurn(ctx context.Context, mode way) (t turn, err error) {
	err = subject{w.Bed, "h1", "debian"}.while(ctx, mode, func() error {
		before, err := w.debian(ctx)
		if err != nil {
			return err
		}
		if t, err = w.turn(ctx, mode, *workloadSeconds); err != nil {
			return err
		}
		after, err := w.debian(ctx)
		if err != nil {
			return err
		}
		if t["pause"] = after.Stats.PauseP50; after.Generation != before.Generation {
			w.lost++
		}
		return nil
	})
	return t, err
}

func (w *workloadLab) debian(ctx context.Context) (apiv1.ProtectionStatus, error) {
	s, err := w.WaitStatus(ctx, "h1", 5*time.Minute, "the guest is protected", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Phase == core.Protected && g.Stats != nil
	})
	if err != nil {
		return apiv1.ProtectionStatus{}, err
	}
	return s.Protections[0], nil
}

// add compares turns with those without protection.
func (w *workloadLab) add(p protection, without, with []turn) (err error) {
	var pauses []float64
	for _, t := range with {
		pauses = append(pauses, t["pause"])
	}
	figures := []Figure{{Name: "pause", Value: median(pauses), Unit: "ms", Target: AtMost(4), Samples: len(pauses), How: "median of all checkpoints in a turn, as hamgr status says"}}
	for _, l := range workloadList {
		var a, b, ratios, more []float64
		for i := range with {
			x, y := without[i][l.name], with[i][l.name]
			if x == 0 {
				return fmt.Errorf("%s: the guest without protection did nothing in that time", l.name)
			}
			a, b, ratios, more = append(a, x), append(b, y), append(ratios, y/x), append(more, y-x)
		}
		f := Figure{Name: l.name, Value: median(ratios), Unit: "of unprotected", Target: l.target, Samples: len(ratios), How: l.how,
			Parts: map[string]float64{"unprotected_" + l.unit: median(a), "protected_" + l.unit: median(b), "ratio_min": quantile(ratios, 0), "ratio_max": quantile(ratios, 1)}}
		if l.unit == "ms" {
			f.Value, f.Unit = median(more), "ms more"
		}
		figures = append(figures, f)
	}
	for _, f := range figures {
		if f.Name += "_" + p.name; p != tuned {
			f.Target = nil
		}
		w.Values[f.Name] = f.Value
		err = errors.Join(err, w.Add(f))
	}
	return err
}

// draw shows the tuned guest first.
func (w *workloadLab) draw() error {
	const x, width, row = 200.0, 560.0, 50.0
	kinds := []struct{ key, name, colour string }{{"_tuned", "tuned", blue}, {"_default", "not tuned", pale}, {"_restart", "tuned, restart mode", lightBlue}}
	rows := []struct{ key, name string }{{"half_load_served", "web server at half load"}, {"nginx_64", "web server, 64 clients"}, {"nginx_8", "web server, 8 clients"},
		{"download_large_buffers", "download, large buffers"}, {"upload_large_buffers", "upload, large buffers"}, {"pgbench", "database, 8 clients"}, {"random_writes", "random writes"}}
	bottom := 96 + row*float64(len(rows))
	p := &picture{}
	p.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 %.0f" font-family="system-ui, -apple-system, 'Segoe UI', 'DejaVu Sans', sans-serif" font-size="13" fill="%s" role="img">`, bottom+34, ink)
	p.add(`<title>Throughput of a protected guest, compared with the same guest without protection</title>`)
	p.add(`<rect x="1" y="1" width="898" height="%.0f" rx="12" fill="#ffffff" stroke="#d1d5db"/>`, bottom+32)
	p.title(30, 34, "Throughput of a protected guest", "compared with the same guest without protection")
	for i, k := range kinds {
		at := 30 + 270*float64(i)
		p.bar(at, at+12, 60, k.colour)
		p.text(at+18, 64.5, "start", ink, "%s: +%.1f ms latency", k.name, w.Values["latency"+k.key])
	}
	for share := 0.0; share <= 100; share += 25 {
		p.upright(x+width*share/100, 84, bottom)
		p.text(x+width*share/100, bottom+18, "middle", ink, "%.0f%%", share)
	}
	for i, r := range rows {
		y := 98 + row*float64(i)
		p.text(x-10, y+17, "end", ink, "%s", r.name)
		for j, k := range kinds {
			share, at := w.Values[r.key+k.key], y+14*float64(j)
			end := x + width*min(share, 1)
			p.bar(x, end, at, k.colour)
			later := ""
			if r.key == "half_load_served" {
				later = fmt.Sprintf(" (+%.0f ms)", w.Values["half_load_latency"+k.key])
			}
			p.text(end+6, at+4.5, "start", ink, "%.0f%%%s", 100*share, later)
		}
	}
	p.add(`</svg>`)
	return os.WriteFile(w.out+"/workloads.svg", []byte(p.String()), 0o644)
}

// failover takes the power of the guest's host while its database is busy.
func (w *workloadLab) failover(ctx context.Context) error {
	if text, err := w.Protect(ctx, "h1", "debian"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	busy := make(chan error, 1)
	go func() {
		_, err := w.Host("client").Exec(ctx, "sh", "-c", "PGCONNECT_TIMEOUT=60 "+testbed.Pgbench(4, 20))
		busy <- err
	}()
	if err := w.OutliveHost(ctx, func(what string) { w.say("%s", what) }); err != nil {
		return err
	}
	if err := <-busy; err != nil {
		return fmt.Errorf("pgbench did not outlive the host: %w", err)
	}
	w.Values["lost"] = 0 // OutliveHost has compared what the client was told with what is there
	return nil
}
