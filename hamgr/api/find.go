package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/internal/addon"
	"github.com/hamgr/hamgr/internal/shell"
)

// othersTime is what the other nodes get to answer once one has said the domain runs
// there: enough to see it running twice, without waiting for a node that hangs.
const othersTime = time.Second

type found = addon.Found

// find says where a guest runs, and what its host knows of it. Of a protected one the managers know where. For another, all living nodes are
// asked at once.
func (s *Server) find(ctx context.Context, st core.State, name string) (string, apiv1.DomainInfo, error) {
	if st.Index == 0 {
		return "", apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeUnreachable, "try again in a moment",
			"%s has not loaded the cluster state yet", s.Node)
	}
	if p, ok := st.Protections[name]; ok {
		info, err := s.findProtected(ctx, p, len(s.reached(st, []string{p.Primary})) > 0)
		return p.Primary, info, err
	}
	all, skipped := s.ask(ctx, st, name)
	var running []found
	var off, without, failed []string
	advice, elsewhere := "", error(nil)
	for _, f := range all {
		switch {
		case f.Err == nil && f.Info.Running:
			running = append(running, f)
		case f.Err == nil:
			off = append(off, fmt.Sprintf("%s (%s)", f.Node, f.Info.State))
			advice = "run " + apiv1.Wake(name, f.Info.State) + " on that host"
		case isCode(f.Err, apiv1.CodeNotFound):
			without = append(without, f.Node)
			if e := apiv1.AsError(f.Err); e.Advice != "" { // its host knows where else it is
				elsewhere = apiv1.Failure(apiv1.CodeNotFound, e.Advice, "%s: %s", f.Node, e.Message)
			}
		default:
			failed = append(failed, f.Node+": "+f.Err.Error())
		}
	}
	for _, x := range s.AddOns {
		if f, err := x.Where(st, name, running); f != nil {
			return f.Node, f.Info, err
		}
	}
	unknown := strings.Join(append(failed, skipped...), "; ")
	switch {
	case len(running) == 1:
		return running[0].Node, running[0].Info, nil
	case len(running) > 1:
		return "", apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeConflict, "guest names must be unique in the cluster; stop or rename one",
			"%s is running on both %s and %s", name, running[0].Node, running[1].Node)
	case len(off) > 0 && unknown != "":
		return "", apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeConflict, "make sure that it is not running on another host before you start it",
			"%s is not running on %s, and some hosts could not be checked: %s", name, strings.Join(off, ", "), unknown)
	case len(off) > 0:
		return "", apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeConflict, advice,
			"%s is not running; it is defined on %s", name, strings.Join(off, ", "))
	case elsewhere != nil:
		return "", apiv1.DomainInfo{}, elsewhere
	case len(failed) > 0:
		return "", apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeFailed, "run hamgr check and journalctl -u hamgr on those hosts",
			"%s was not found, but some hosts could not be checked: %s", name, unknown)
	case len(skipped) > 0:
		return "", apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeNotFound, "run hamgr node list to see which hosts are down",
			"no guest named %q on %s; not checked: %s", name, strings.Join(without, ", "), unknown)
	}
	return "", apiv1.DomainInfo{}, apiv1.Failure(apiv1.CodeNotFound, "run hamgr status --all to list all guests",
		"no guest named %q on %s", name, strings.Join(without, ", "))
}

// findProtected asks the host that has a protected guest. Others may have copies of it.
func (s *Server) findProtected(ctx context.Context, p core.Protection, reachable bool) (info apiv1.DomainInfo, err error) {
	advice := "run hamgr explain " + shell.Arg(p.Domain) + " for details"
	if !reachable {
		return info, apiv1.Failure(apiv1.CodeUnreachable, advice,
			"%s is %s, and its host %s is unreachable", p.Domain, p.Phase, p.Primary)
	}
	info, err = s.host(p.Primary).Domain(ctx, p.Domain, 0)
	if err == nil && !info.Running {
		err = apiv1.Failure(apiv1.CodeConflict, advice, "%s is %s, and libvirt on %s reports it as %s",
			p.Domain, p.Phase, p.Primary, info.State)
	}
	return info, err
}

// hostOf finds a guest that runs, or the only definition of one that is off.
func (s *Server) hostOf(ctx context.Context, st core.State, name string) (string, error) {
	if p, ok := st.Protections[name]; ok {
		return p.Primary, nil
	}
	node, _, err := s.find(ctx, st, name)
	if !isCode(err, apiv1.CodeConflict) {
		return node, err
	}
	all, _ := s.ask(ctx, st, name)
	all = slices.DeleteFunc(all, func(f found) bool { return f.Err != nil })
	if len(all) != 1 || all[0].Info.Running {
		return "", err
	}
	return all[0].Node, nil
}

// ask has all hosts that can be reached say what they have of a name, in the order of their own. One that is cut short by othersTime has no answer.
func (s *Server) ask(ctx context.Context, st core.State, name string) (all []found, skipped []string) {
	names, skipped := s.reachableNodes(st)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var index uint64
	_, protected := st.Protections[name]
	if e, ok := st.Ended[name]; ok && !protected { // hosts that had it may have copies of it to end
		index = e.Index
	}
	answers := hosts.Ask(names, func(n string) (found, error) {
		info, err := s.host(n).Domain(ctx, name, index)
		if err == nil && info.Running {
			time.AfterFunc(othersTime, cancel)
		}
		if err != nil && errors.Is(ctx.Err(), context.Canceled) {
			return found{}, err
		}
		return found{Node: n, Info: info, Err: err}, nil
	})
	return slices.SortedFunc(maps.Values(answers), func(a, b found) int { return strings.Compare(a.Node, b.Node) }), skipped
}

func isCode(err error, code string) bool { return err != nil && apiv1.AsError(err).Code == code }

func (s *Server) checkGuest(request context.Context, domain string, measure bool) (any, error) {
	ctx, cancel := context.WithTimeout(request, preflightTimeout)
	defer cancel()
	if domain == "" {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "use the name shown by virsh list", "check: the guest's name is empty")
	}
	st, err := s.caughtUp(ctx)
	if err != nil {
		return nil, err
	}
	node, info, err := s.find(ctx, st, domain)
	if err != nil {
		return nil, err
	}
	var rows []apiv1.CheckResult
	add := func(name string, ok bool, detail, advice string) {
		rows = append(rows, apiv1.CheckResult{Name: name, OK: ok, Detail: detail, Advice: advice})
	}
	runs, again := "running on "+node, ""
	var refused error // what protect would say, beside the problems that have a row each
	p, protected := st.Protections[domain]
	if protected {
		runs += ", " + string(p.Phase)
		if !st.Knows(core.ShutDown) {
			again = "; then run hamgr protect again, because a shutdown removes the protection"
		}
	} else if len(info.Problems) == 0 {
		var differs []string
		if p, differs, refused = s.wouldProtect(ctx, st, domain, node, info); refused == nil {
			runs += ", can be replicated to " + p.Backup
			info.Warnings = slices.Concat(info.Warnings, slices.DeleteFunc(differs, func(d string) bool { return !lacksESP(d) }))
		}
	}
	add(apiv1.GuestRow(domain), true, runs, "")
	if refused != nil {
		e := apiv1.AsError(refused)
		add("protection", false, e.Message, e.Advice)
	}
	for _, text := range info.Problems {
		what, do := halves(text)
		add("protection", false, what, do)
	}
	if info.OnlyCopied && refused == nil {
		add("disks", true, "QEMU accesses these disks over the network: "+strings.Join(info.SharedDisks, ", "),
			"use hamgr protect --copy-shared to replicate them to local storage on the backup host")
	}
	if len(info.OwnNetworks) > 0 {
		add("network", true, "a failover drops connections through the libvirt network "+strings.Join(info.OwnNetworks, ", "),
			"attach the guest to a bridge to keep them")
	}
	for _, text := range inputWarnings(p, info.Warnings) {
		what, do := halves(text)
		add("protection", true, what, do)
	}
	info.Differences = append(info.Differences, s.diskDifferences(ctx, st, p, info)...)
	rows = append(rows, differenceRows(p.Mode, info)...)
	for _, d := range info.SlowDevices {
		add(d.Name, true, d.Cost, d.Better)
	}
	if len(info.SlowDevices) > 0 {
		if t, err := s.host(node).Tune(ctx, domain, nil); err == nil && t.Gain != "" {
			add("pauses", true, t.Gain, "run hamgr tune "+shell.Arg(domain)+" to preview the changes")
		}
	}
	if info.SlowDevices == nil {
		add("checkpoints", true, "hamgr on "+node+" is too old to detect slow devices", "upgrade hamgr on "+node)
	}
	if len(info.Problems)+len(info.SlowDevices) > 0 {
		add("definition", true,
			"changes made with virsh edit "+shell.Arg(domain)+" on "+node+" take effect at the next start",
			"after editing, shut the guest down and start it"+again)
	}
	if measure && !protected && refused == nil && p.Backup != "" {
		rows = append(rows, s.predictOverhead(request, node, p)...)
	}
	return rows, nil
}

// wouldProtect asks all that protect asks, and changes nothing.
func (s *Server) wouldProtect(ctx context.Context, st core.State, domain, node string, info apiv1.DomainInfo) (
	p core.Protection, differs []string, err error,
) {
	q := apiv1.ProtectRequest{Domain: domain}
	p, err = s.order(q, st)
	if err == nil {
		differs, err = s.place(ctx, st, q, node, info, &p)
	}
	return p, differs, err
}

func lacksESP(warning string) bool { return strings.HasPrefix(warning, apiv1.NoESPWarning) }

// inputWarnings keeps one warning about missing ESP support if the guest's incoming packets are copied, and none if
// they are not. All other warnings are kept.
func inputWarnings(p core.Protection, warnings []string) (kept []string) {
	wanted := p.Input && p.Mode != core.ModeRestart
	for _, w := range warnings {
		if !lacksESP(w) || wanted && !slices.ContainsFunc(kept, lacksESP) {
			kept = append(kept, w)
		}
	}
	return kept
}

// halves are what is wrong and what to do, which a text of DomainInfo has after a semicolon, or else a colon.
func halves(text string) (what, do string) {
	for _, sign := range []string{"; ", ": "} {
		if at := strings.LastIndex(text, sign); at >= 0 {
			return text[:at], text[at+len(sign):]
		}
	}
	return text, "see hamgr protect --help"
}

// trialsTimeout leaves hamgr tune time to start QEMU several times. Clients wait a little longer.
const trialsTimeout = 40 * time.Second

// disks says from which files a guest ran last, and changeDisks from which it is started next.
func (s *Server) disks(r *http.Request, _ json.RawMessage) (any, error) {
	return s.disksWithCopies(r)
}

func (s *Server) changeDisks(r *http.Request, q apiv1.DisksRequest) (any, error) {
	return s.guestDisks(r, &q)
}

func (s *Server) guestDisks(r *http.Request, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	return onItsHost(s, r, func(ctx context.Context, h hosts.Host, name string) (apiv1.GuestDisks, error) {
		return h.Disks(ctx, name, q)
	})
}

func (s *Server) moveDisks(r *http.Request, q apiv1.DiskMoveRequest) (any, error) {
	if q.Disk+q.Format != "" && s.Cluster.State().Level() < core.Since["Request.only_disk"] {
		return nil, apiv1.Failure(apiv1.CodeConflict, "upgrade hamgr on all nodes first", "older nodes would ignore the disk and the format")
	}
	return onItsHost(s, r, func(ctx context.Context, h hosts.Host, name string) (apiv1.DiskMove, error) {
		return h.MoveDisks(ctx, name, q)
	})
}

// tuning lists the changes that would shorten a guest's pauses.
func (s *Server) tuning(r *http.Request, _ json.RawMessage) (any, error) {
	return s.guestTuning(r, nil)
}

// tune applies those changes to the guest's definition, or reverts them.
func (s *Server) tune(r *http.Request, q apiv1.TuneRequest) (any, error) {
	if q.CPU && s.Cluster.State().Level() < core.Since["Request.cpu"] { // An older host would tune the devices instead.
		return nil, apiv1.Failure(apiv1.CodeConflict, "upgrade hamgr on all nodes first", "older nodes cannot tune the CPU")
	}
	return s.guestTuning(r, &q)
}

func (s *Server) guestTuning(r *http.Request, q *apiv1.TuneRequest) (apiv1.Tuning, error) {
	return onItsHost(s, r, func(ctx context.Context, h hosts.Host, name string) (apiv1.Tuning, error) {
		return h.Tune(ctx, name, q)
	})
}

// onItsHost calls ask with the host that has the guest in the request's path. With ?here, that is this host.
func onItsHost[A any](s *Server, r *http.Request, ask func(context.Context, hosts.Host, string) (A, error)) (A, error) {
	ctx, cancel := context.WithTimeout(r.Context(), trialsTimeout)
	defer cancel()
	name, node := r.PathValue("domain"), s.Node
	if !r.URL.Query().Has("here") {
		st, err := s.caughtUp(ctx)
		if err == nil {
			node, err = s.hostOf(ctx, st, name)
		}
		if err != nil {
			return *new(A), err
		}
	}
	return ask(ctx, s.host(node), name)
}
