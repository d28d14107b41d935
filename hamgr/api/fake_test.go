package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/hamgr/api/addon"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/function"
	"github.com/hamgr/hamgr/hamgr/history"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/hamgr/hosts/rpc"
	"github.com/hamgr/hamgr/hamgr/scale"
	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// world is a cluster whose nodes are servers in this process. Its Raft is a mutex.
type world struct {
	mu      sync.Mutex // guards what follows
	leader  string
	agreed  core.State
	seen    map[string]core.State // what each node knows; a lagging one is behind
	lagging map[string]bool
	live    map[string]string
	dead    map[string]bool // a majority misses it
	changed chan struct{}
	quorum  error        // what proposals fail with
	faults  []core.Unfit // of the network

	candidates *cluster.Candidates

	nodes map[string]*node
}

type node struct {
	*world
	name   string
	server *Server
	http   *httptest.Server
	agent  *fakeAgent
}

func newWorld(t *testing.T, leader string, names ...string) *world {
	w := &world{leader: leader, seen: map[string]core.State{}, lagging: map[string]bool{}, live: map[string]string{}, dead: map[string]bool{},
		changed: make(chan struct{}), nodes: map[string]*node{}}
	w.candidates = cluster.NewCandidates(hosts.At(w.hostAt))
	for i, n := range names {
		w.live[n] = alive
		x := &node{world: w, name: n, agent: &fakeAgent{node: n, domains: map[string]apiv1.DomainInfo{}, hour: &history.Hour{}}}
		x.server = &Server{Node: n, Name: "hamgr", Cluster: x, Host: hoststest.Local(x.agent), Liveness: w.liveness, View: w.view, Candidates: w.candidates, Network: x, AddOns: []addon.AddOn{scale.AddOn{}, function.AddOn{}}, peer: w.peer}
		x.http = httptest.NewServer(x.server.Handler())
		t.Cleanup(x.http.Close)
		w.nodes[n] = x
		w.must(t, core.Command{Kind: core.RegisterNode, Node: &core.Node{Name: n, ID: n, RunID: core.NewRunID(n), Addr: fmt.Sprintf("10.0.0.%d", i+1)}})
	}
	w.manage(names...)
	return w
}

func (w *world) must(t *testing.T, c core.Command) {
	t.Helper()
	if err := w.apply(c); err != nil {
		t.Fatal(err)
	}
}

func (w *world) apply(c core.Command) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	err := core.Apply(&w.agreed, w.agreed.Index+1, c)
	w.spreadLocked()
	return err
}

// manage is Raft's agreement on who the managers are.
func (w *world) manage(names ...string) {
	w.set(func() {
		m := map[string]string{}
		for _, n := range names {
			m[n] = w.agreed.Nodes[n].Addr
		}
		core.SetManagers(&w.agreed, w.agreed.Index+1, m)
	})
}

func (w *world) spreadLocked() {
	for n := range w.nodes {
		if !w.lagging[n] {
			w.seen[n] = w.agreed
		}
	}
	close(w.changed)
	w.changed = make(chan struct{})
}

func (w *world) set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	w.spreadLocked()
}

func (w *world) liveness() map[string]NodeLiveness {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string]NodeLiveness{}
	for n, s := range w.live {
		out[n] = NodeLiveness{State: s}
	}
	return out
}

// view is what the leader decides by.
func (w *world) view() core.View {
	w.mu.Lock()
	defer w.mu.Unlock()
	dead := maps.Clone(w.dead)
	v := core.View{
		Now:         time.Now(),
		Dead:        func(n string) (bool, string) { return dead[n], n + " is dead" },
		HostSilence: func(string) time.Duration { return 0 },
		Unfit:       w.candidates.Unfit(w.agreed.Nodes, time.Now()),
	}
	for n, s := range w.live {
		if s == alive {
			v.Alive = append(v.Alive, n)
		}
	}
	return v
}

// peer finds a node by its management address.
func (w *world) peer(addr string) *client.Client {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, n := range w.agreed.Nodes {
		if n.Addr == addr {
			return client.NewClient(w.nodes[name].http.URL, nil)
		}
	}
	return client.NewClient("http://127.0.0.1:1", nil)
}

func (w *world) client(name string) *client.Client {
	return client.NewClient(w.nodes[name].http.URL, nil)
}

func (n *node) State() core.State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen[n.name]
}

func (n *node) Watch() (<-chan struct{}, func()) {
	out, stop := make(chan struct{}, 1), make(chan struct{})
	go func() {
		for {
			n.mu.Lock()
			changed := n.changed
			n.mu.Unlock()
			select { // one that has been missed meanwhile is made up for
			case out <- struct{}{}:
			default:
			}
			select {
			case <-stop:
				return
			case <-changed:
			}
		}
	}()
	return out, func() { close(stop) }
}

func (n *node) Propose(_ context.Context, c core.Command) error {
	n.mu.Lock()
	leads, broken := n.leader == n.name, n.quorum
	n.mu.Unlock()
	if broken != nil {
		return broken
	}
	if !leads {
		return errors.New("not the leader")
	}
	c, err := n.State().Proposal(c)
	if err != nil {
		return err
	}
	if err := n.State().Understood(c); err != nil {
		return err
	}
	if c.Time.IsZero() {
		c.Time = time.Now()
	}
	return n.apply(c)
}

func (n *node) Leader() (string, string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader, n.agreed.Nodes[n.leader].Addr
}

func (n *node) IsLeader() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader == n.name
}

func (n *node) changeManagers(change func(m map[string]bool)) error {
	n.mu.Lock()
	leads, broken, m := n.leader == n.name, n.quorum, map[string]bool{}
	for _, name := range n.agreed.Voters() {
		m[name] = true
	}
	n.mu.Unlock()
	if broken != nil {
		return broken
	}
	if !leads {
		return cluster.ErrNotLeader
	}
	change(m)
	n.manage(slices.Sorted(maps.Keys(m))...)
	return nil
}

func (n *node) AddManager(_ context.Context, name, _ string) error {
	return n.changeManagers(func(m map[string]bool) { m[name] = true })
}

func (n *node) RemoveManager(_ context.Context, name, _ string) error {
	return n.changeManagers(func(m map[string]bool) { delete(m, name) })
}

func (n *node) Recover(_ context.Context, gone []string, _ string) error {
	n.set(func() { n.leader, n.quorum = n.name, nil })
	return n.changeManagers(func(m map[string]bool) {
		maps.DeleteFunc(m, func(name string, _ bool) bool { return slices.Contains(gone, name) })
	})
}

func (n *node) HandOver(_ context.Context, to string) error {
	n.set(func() { n.leader = to })
	return nil
}

func (n *node) ReportLostLog(_ context.Context, b core.Node) error {
	return n.changeManagers(func(m map[string]bool) { delete(m, b.Name) })
}

func (n *node) LogStatus() apiv1.LogStatus {
	return apiv1.LogStatus{Last: n.State().Index, Applied: n.State().Index}
}

func (n *node) LatestState(context.Context) (core.State, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.quorum != nil {
		return core.State{}, n.quorum
	}
	return n.agreed, nil
}

func (n *node) Check(context.Context) []apiv1.CheckResult {
	return []apiv1.CheckResult{{Name: "network", OK: true}}
}

func (n *node) Faults() []core.Unfit {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.faults
}

// fakeAgent knows domains by name; broken is what it says to everything else.
type fakeAgent struct {
	awaited *atomic.Uint64 // if set, it receives the index of each call to Domain

	older   string // the file from which guests run instead of their newest
	taken   map[string]string
	scale   map[string]apiv1.ScaleStats
	stories []apiv1.Failover
	node    string
	behind  bool // it has not seen to what was decided last
	domains map[string]apiv1.DomainInfo
	broken  error
	backup  error
	trial   error // of a standby
	differs []string
	bridge  string // what its bridges have otherwise
	probe   error
	stats   func() map[string]apiv1.Stats
	room    *apiv1.Room
	places  []apiv1.DiskPlace
	preview apiv1.MovePreview
	guests  []apiv1.HostGuest
	hour    *history.Hour
	seen    []core.GuestReport
	before  []core.GuestReport // seen at first, once

	hookRisks finding.List

	unencrypted bool // it takes no disks that must stay encrypted

	rebootsOn map[string]string // why its guests cannot be migrated to a host
}

var errNotSettled = errors.New("there is a copy of a former time")

func (a *fakeAgent) HookRisks(context.Context) (finding.List, error) { return a.hookRisks, a.broken }

func (a *fakeAgent) Sightings(context.Context) ([]core.GuestReport, error) {
	if first := a.before; first != nil {
		a.before = nil
		return first, a.broken
	}
	return a.seen, a.broken
}

func (a *fakeAgent) Definition(_ context.Context, name string) (string, error) {
	return "<domain><name>" + name + "</name></domain>", nil
}

func (a *fakeAgent) Disks(_ context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error) {
	if _, has := a.domains[name]; !has {
		return apiv1.GuestDisks{}, fmt.Errorf("%w: %q", apiv1.ErrNoDomain, name)
	}
	g := apiv1.GuestDisks{Domain: name, Node: a.node, Running: true, Disks: []apiv1.DiskFile{{Target: "vda", Newest: "/disks/7/vda.raw", Runs: a.older}}}
	if q != nil {
		a.older, g.Disks[0].Runs = "", ""
	}
	return g, nil
}

func (a *fakeAgent) Follow(_ context.Context, _ string, c apiv1.GuestChange) ([]string, error) {
	return []string{fmt.Sprint("memtune of ", c.Generation)}, a.broken
}

func (a *fakeAgent) MoveDisks(_ context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error) {
	return apiv1.DiskMove{Domain: name, Node: a.node, Disks: []apiv1.MovedDisk{{To: q.Dir}}}, a.broken
}

func (a *fakeAgent) Snapshot(_ context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error) {
	return apiv1.Snapshot{Domain: name, Node: a.node, NotFrozen: q.Freeze}, a.broken
}

func (a *fakeAgent) SnapshotReplica(_ context.Context, name string, generation uint64) (apiv1.Snapshot, error) {
	return apiv1.Snapshot{Domain: name, Node: a.node, ID: fmt.Sprint(generation)}, a.broken
}

func (a *fakeAgent) ReadSnapshot(_ context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
	return fmt.Appendf(nil, "\x00\xff%s %v", id, q.Blocks), a.broken
}

func (a *fakeAgent) GuestSnapshots(_ context.Context, name, uuid string) (apiv1.GuestSnapshots, error) {
	return apiv1.GuestSnapshots{Domain: name, Node: a.node, Snapshots: []apiv1.GuestSnapshot{{Description: uuid}}}, a.broken
}

func (a *fakeAgent) ChangeSnapshot(_ context.Context, name, user string, q apiv1.SnapshotChangeRequest) (apiv1.SnapshotChange, error) {
	s := apiv1.GuestSnapshot{Name: q.Name, Description: user}
	return apiv1.SnapshotChange{ID: q.ID, Domain: name, Node: a.node, Action: q.Action, Snapshot: s, NotFrozen: q.Freeze}, a.broken
}

func (a *fakeAgent) Verify(_ context.Context, name string, q apiv1.VerifyRequest) (apiv1.Verification, error) {
	return apiv1.Verification{Domain: name, Node: a.node, ID: q.ID, Done: true}, a.broken
}

func (a *fakeAgent) ReplicaChecksums(_ context.Context, name string, q apiv1.ChecksumRequest) (apiv1.Octets, error) {
	return apiv1.Octets(fmt.Sprint(name, q)), a.broken
}

func (a *fakeAgent) Rehearse(_ context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error) {
	return apiv1.Rehearsal{Domain: name, Node: a.node, ID: q.ID, Done: true}, a.broken
}

func (a *fakeAgent) NoteConnections(context.Context, string, []apiv1.Connection) error {
	return a.broken
}

func (a *fakeAgent) Tune(_ context.Context, name string, q *apiv1.TuneRequest) (t apiv1.Tuning, err error) {
	d, has := a.domains[name]
	if !has {
		return t, fmt.Errorf("%w: %q", apiv1.ErrNoDomain, name)
	}
	t = apiv1.Tuning{Domain: name, Node: a.node, Running: d.Running, Changes: []apiv1.Change{}, Done: q != nil}
	if len(d.SlowDevices) > 0 {
		t.Changes = append(t.Changes, apiv1.Change{What: "video: VGA instead of virtio"})
		t.Expect(10, 25)
	}
	return t, nil
}

func (a *fakeAgent) Domain(_ context.Context, name string, index uint64) (apiv1.DomainInfo, error) {
	if a.awaited != nil {
		a.awaited.Store(index)
	}
	if a.behind && index > 0 {
		return apiv1.DomainInfo{}, errNotSettled
	}
	if a.broken != nil {
		return apiv1.DomainInfo{}, a.broken
	}
	if d, ok := a.domains[name]; ok {
		return withFindings(d), nil
	}
	return apiv1.DomainInfo{}, fmt.Errorf("%w: %q", apiv1.ErrNoDomain, name)
}

func (a *fakeAgent) Needs(_ context.Context, name string, copyShared bool) (apiv1.GuestNeeds, error) {
	return apiv1.GuestNeeds{Domain: name, Needs: apiv1.Needs{Disks: []apiv1.Disk{{Target: fmt.Sprint(copyShared)}}}}, a.broken
}

func (a *fakeAgent) Assess(_ context.Context, g apiv1.GuestNeeds) (found finding.List, _ error) {
	why := a.backup
	if g.Try {
		why = cmp.Or(why, a.trial)
	}
	if a.unencrypted && len(g.MustEncrypt) > 0 {
		why = errors.New("not on dm-crypt")
	}
	if why != nil {
		return finding.List{finding.Block(finding.Unknown, "%v", why)}, nil
	}
	for _, text := range a.differs {
		found = append(found, finding.Warn(finding.SetupDiffers, "%s", text))
	}
	return found, nil
}

func (a *fakeAgent) Bridges(context.Context, string) ([]apiv1.Bridge, error) {
	return []apiv1.Bridge{{Name: "br0"}}, a.broken
}

func (a *fakeAgent) CompareBridges(_ context.Context, q apiv1.BridgeCheck) (list []string, err error) {
	for _, b := range q.Bridges {
		if a.bridge != "" {
			list = append(list, b.Name+a.bridge+q.Host)
		}
	}
	return list, nil
}

func (a *fakeAgent) Paths(_ context.Context, to []string) (p apiv1.Paths, err error) {
	for _, name := range to {
		p.To = append(p.To, apiv1.Path{To: name, MTU: 1500})
	}
	return p, a.broken
}

func (a *fakeAgent) Probe(context.Context, core.Probe) error { return hosts.Refused(a.probe) }

func (a *fakeAgent) Failovers(string) ([]apiv1.Failover, error) { return a.stories, a.broken }

func (a *fakeAgent) ScaleStats() map[string]apiv1.ScaleStats { return a.scale }

func (a *fakeAgent) Flows(ctx context.Context, name string) ([]steer.Known, error) {
	_, err := a.Domain(ctx, name, 0)
	end := netip.MustParseAddrPort("192.0.2.7:80")
	return []steer.Known{{Flow: steer.Flow{Ends: [2]netip.AddrPort{end, end}}}}, err
}

func (a *fakeAgent) Addresses(ctx context.Context, name string) ([][]netip.Addr, error) {
	_, err := a.Domain(ctx, name, 0)
	return [][]netip.Addr{{netip.MustParseAddr("192.0.2.7")}}, err
}

func (a *fakeAgent) Inform(_ context.Context, name string, version uint64) error {
	return fmt.Errorf("%s has not heard of version %d", name, version)
}

func (a *fakeAgent) Stats() map[string]apiv1.Stats {
	if a.stats == nil {
		return nil
	}
	return a.stats()
}

func (a *fakeAgent) Room() *apiv1.Room { return a.room }

func (a *fakeAgent) Places(context.Context, string, string, []apiv1.Disk) ([]apiv1.DiskPlace, error) {
	return a.places, a.broken
}

func (a *fakeAgent) PreviewMove(_ context.Context, _, to string) (apiv1.MovePreview, error) {
	if why := a.rebootsOn[to]; why != "" {
		return apiv1.MovePreview{Reboot: why}, a.broken
	}
	return a.preview, a.broken
}

func (a *fakeAgent) History(domain string) apiv1.History {
	return a.hour.Of(domain, time.Now())
}

func (a *fakeAgent) Guests(context.Context) ([]apiv1.HostGuest, error) { return a.guests, a.broken }

func (a *fakeAgent) Check(context.Context) []apiv1.CheckResult {
	return []apiv1.CheckResult{{Name: "qemu", OK: true, Detail: "fine"}}
}

func running(name string) apiv1.DomainInfo {
	return apiv1.DomainInfo{Name: name, UUID: "uuid-" + name, Running: true, State: "running", MemoryBytes: 1 << 30}
}

// wantError is about the code, the words and the exit code of a failure.
func wantError(t *testing.T, err error, code string, exit int, words ...string) {
	t.Helper()
	var e *apiv1.Error
	if !errors.As(err, &e) {
		t.Fatalf("want %s, got %v", code, err)
	}
	if e.Code != code || e.ExitCode() != exit {
		t.Errorf("code %s, exit code %d; want %s, %d (%s)", e.Code, e.ExitCode(), code, exit, e.Message)
	}
	for _, word := range words {
		if !contains(e.Message+" | "+e.Advice, word) {
			t.Errorf("%q is not in %q, advice %q", word, e.Message, e.Advice)
		}
	}
}

func post(t *testing.T, c *client.Client, path string, in, out any) error {
	t.Helper()
	return c.Do(t.Context(), http.MethodPost, path, in, out)
}

func (a *fakeAgent) ServeFunction(name string, conn io.ReadWriteCloser) error {
	return json.NewEncoder(conn).Encode(talk.Host{Backup: name})
}

func (a *fakeAgent) MeetFunction(_ context.Context, name string, q apiv1.FunctionMeeting) (apiv1.FunctionMeeting, error) {
	q.Port, q.Certificate = uint16(q.Generation), "other side of "+name+" "+q.Certificate
	return q, nil
}

func (w *world) hostAt(n core.Node) hosts.Host { return rpc.Over(w.peer(n.Addr)) }

// withFindings lets tests write a guest's findings as texts of the form "cause; advice".
func withFindings(d apiv1.DomainInfo) apiv1.DomainInfo {
	parse := func(texts []string) (list finding.List) {
		for _, text := range texts {
			f := finding.Finding{Code: finding.Unknown, Message: text}
			if at := strings.LastIndex(text, "; "); at >= 0 {
				f.Message, f.Advice = text[:at], text[at+2:]
			}
			list = append(list, f)
		}
		return list
	}
	problems := cmp.Or(d.WhenOff, &apiv1.OffProblems{Problems: d.Problems, ForBoot: d.ForBoot})
	d.Findings = cmp.Or(d.Findings, &apiv1.GuestFindings{
		Checkpoints: parse(problems.Problems), Restart: parse(problems.ForBoot), Warnings: parse(d.Warnings),
	})
	return d
}
