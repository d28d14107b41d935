package api

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/client"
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
func (s *Server) find(ctx context.Context, st core.State, name string) (string, DomainInfo, error) {
	if st.Index == 0 {
		return "", DomainInfo{}, Failure(CodeUnreachable, "try again in a moment", "%s does not know yet what the managers have agreed on", s.Node)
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
			off, advice = append(off, f.Node+", but "+f.Info.State), client.Wake(name, f.Info.State)+" there"
		case isCode(f.Err, CodeNotFound):
			without = append(without, f.Node)
			if e := client.AsError(f.Err); e.Advice != "" { // its host knows where else it is
				elsewhere = Failure(CodeNotFound, e.Advice, "%s: %s", f.Node, e.Message)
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
		return "", DomainInfo{}, Failure(CodeConflict, "two guests cannot share a name; stop or rename one", "%s runs on both %s and %s", name, running[0].Node, running[1].Node)
	case len(off) > 0 && unknown != "":
		return "", DomainInfo{}, Failure(CodeConflict, "make sure that it does not run on the others before you start it", "%s is defined on %s; not known: %s", name, strings.Join(off, "; on "), unknown)
	case len(off) > 0:
		return "", DomainInfo{}, Failure(CodeConflict, advice, "%s is defined on %s", name, strings.Join(off, "; on "))
	case elsewhere != nil:
		return "", DomainInfo{}, elsewhere
	case len(failed) > 0:
		return "", DomainInfo{}, Failure(CodeFailed, "see hamgr check and the log of hamgr there", "%s was not found, but not all nodes could say: %s", name, unknown)
	case len(skipped) > 0:
		return "", DomainInfo{}, Failure(CodeNotFound, "see hamgr node list", "no domain %q on %s; not asked: %s", name, strings.Join(without, ", "), unknown)
	}
	return "", DomainInfo{}, Failure(CodeNotFound, "see virsh list --all on its host, and hamgr node list", "no domain %q on %s", name, strings.Join(without, ", "))
}

// findProtected asks the host that has a protected guest. Others may have copies of it.
func (s *Server) findProtected(ctx context.Context, p core.Protection, reachable bool) (info DomainInfo, err error) {
	advice := "see hamgr explain " + shell.Arg(p.Domain)
	if !reachable {
		return info, Failure(CodeUnreachable, advice, "%s is %s, and its host %s cannot be reached", p.Domain, p.Phase, p.Primary)
	}
	info, err = s.host(p.Primary).Domain(ctx, p.Domain, 0)
	if err == nil && !info.Running {
		err = Failure(CodeConflict, advice, "%s is %s, and %s on %s", p.Domain, p.Phase, info.State, p.Primary)
	}
	return info, err
}

// hostOf finds a guest that runs, or the only definition of one that is off.
func (s *Server) hostOf(ctx context.Context, st core.State, name string) (string, error) {
	if p, ok := st.Protections[name]; ok {
		return p.Primary, nil
	}
	node, _, err := s.find(ctx, st, name)
	if !isCode(err, CodeConflict) {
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

func isCode(err error, code string) bool { return err != nil && client.AsError(err).Code == code }

func (s *Server) checkGuest(ctx context.Context, domain string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, preflightTimeout)
	defer cancel()
	if domain == "" {
		return nil, Failure(CodeBadRequest, "name it as in virsh list", "check: the guest's name is empty")
	}
	st := s.Cluster.State()
	node, info, err := s.find(ctx, st, domain)
	if err != nil {
		return nil, err
	}
	var rows []CheckResult
	add := func(name string, ok bool, detail, advice string) {
		rows = append(rows, CheckResult{Name: name, OK: ok, Detail: detail, Advice: advice})
	}
	runs, again := "runs on "+node, ""
	var refused error // what protect would say, beside the problems that have a row each
	if p, ok := st.Protections[domain]; ok {
		runs += ", and is " + string(p.Phase)
		if !st.Knows(core.ShutDown) {
			again = "; then protect it again, as a shutdown ends that"
		}
	} else if len(info.Problems) == 0 {
		var backup string
		if backup, refused = s.wouldProtect(ctx, st, domain, node, info); refused == nil {
			runs += ", and " + backup + " can take its replica"
		}
	}
	add(client.GuestRow(domain), true, runs, "")
	if refused != nil {
		e := client.AsError(refused)
		add("protection", false, e.Message, e.Advice)
	}
	for _, text := range info.Problems {
		what, do := halves(text)
		add("protection", false, what, do)
	}
	if info.OnlyCopied && refused == nil {
		add("disks", true, "QEMU reaches some over a network: "+strings.Join(info.SharedDisks, ", "), "hamgr protect --copy-shared copies them to the disks of the backup")
	}
	if len(info.OwnNetworks) > 0 {
		add("network", true, "its connections through libvirt's network "+strings.Join(info.OwnNetworks, ", ")+" end when it goes to another host", "attach it to a bridge to keep them")
	}
	for _, text := range info.Warnings {
		what, do := halves(text)
		add("protection", true, what, do)
	}
	for _, d := range info.SlowDevices {
		add(d.Name, true, d.Cost, d.Better)
	}
	if len(info.SlowDevices) > 0 {
		if t, err := s.host(node).Tune(ctx, domain, nil); err == nil && t.Gain != "" {
			add("pauses", true, t.Gain, "hamgr tune "+shell.Arg(domain)+" shows what it would change")
		}
	}
	if info.SlowDevices == nil {
		add("checkpoints", true, "hamgr on "+node+" is of an older version, which does not know what makes them slow", "upgrade hamgr on "+node)
	}
	if len(info.Problems)+len(info.SlowDevices) > 0 {
		add("definition", true, "what virsh edit "+shell.Arg(domain)+" changes on "+node+" counts when the guest starts anew", "shut it down after that, and start it"+again)
	}
	return rows, nil
}

// wouldProtect asks all that protect asks, and changes nothing.
func (s *Server) wouldProtect(ctx context.Context, st core.State, domain, node string, info DomainInfo) (backup string, err error) {
	q := ProtectRequest{Domain: domain}
	p, err := s.order(q, st)
	if err == nil {
		_, err = s.place(ctx, st, q, node, info, &p)
	}
	return p.Backup, err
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
	return onItsHost(s, r, hosts.Host.Disks, nil)
}

func (s *Server) changeDisks(r *http.Request, q client.DisksRequest) (any, error) {
	return onItsHost(s, r, hosts.Host.Disks, &q)
}

func (s *Server) moveDisks(r *http.Request, q client.DiskMoveRequest) (any, error) {
	return onItsHost(s, r, func(h hosts.Host, ctx context.Context, name string, q *client.DiskMoveRequest) (client.DiskMove, error) {
		return h.MoveDisks(ctx, name, *q)
	}, &q)
}

// tuning says what would shorten a guest's pauses, and tune changes that in its definition.
func (s *Server) tuning(r *http.Request, _ json.RawMessage) (any, error) {
	return onItsHost(s, r, hosts.Host.Tune, nil)
}

func (s *Server) tune(r *http.Request, q client.TuneRequest) (any, error) {
	return onItsHost(s, r, hosts.Host.Tune, &q)
}

// onItsHost passes a request to the host that has the guest. A host that is asked with ?here answers for itself.
func onItsHost[Q, A any](s *Server, r *http.Request, ask func(hosts.Host, context.Context, string, *Q) (A, error), q *Q) (A, error) {
	ctx, cancel := context.WithTimeout(r.Context(), trialsTimeout)
	defer cancel()
	name, node := r.PathValue("domain"), s.Node
	if !r.URL.Query().Has("here") {
		var err error
		if node, err = s.hostOf(ctx, s.Cluster.State(), name); err != nil {
			return *new(A), err
		}
	}
	return ask(s.host(node), ctx, name, q)
}
