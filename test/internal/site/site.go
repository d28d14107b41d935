// Package site runs a cluster of many hosts and guests on one machine, for benchmarks and soak tests. It needs root.
//
// The nodes are real, with Raft, heartbeats, the API and alarms, and so are the commands. They use loopback addresses
// in a network namespace of their own. The agents are fakes, so there is no libvirt, no QEMU and no replication.
//
//	site.go     starts and stops the processes
//	use.go      runs commands
//	failure.go  fails a host, and times the failovers
//	shutdown.go shuts all hosts down
//	observe.go  reads counters, alarms and profiles
//	state.go    builds the initial state
//	node.go     is one process
//	agent.go    is its fake agent
//	standin.go  is a host that shares a process with others
package site

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/serve"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/netspace"
)

const (
	// Up to maxProcesses hosts have a process each. A larger site has fewProcesses, and the last of them also stands in
	// for all other hosts.
	maxProcesses = 16
	fewProcesses = 5

	// settleLimit limits each wait for the cluster.
	settleLimit = 2 * time.Minute
)

// The sockets in a host's directory.
const (
	apiSocket     = "socket"
	countedSocket = "counted" // leads to apiSocket
	controlSocket = "control"
)

// Options describe a site.
type Options struct {
	Size
	// Out is a directory for the program and the logs.
	Out string
	// Patience is the least timeout of heartbeats and elections. With 0, the hosts have the default settings. Above 2 s,
	// they also send fewer heartbeats, which lets a large site run on a busy machine.
	Patience time.Duration
}

// Site is a running cluster.
type Site struct {
	Options
	root      string // temporary
	namespace netns.NsHandle
	processes map[string]*exec.Cmd // by host
	failed    string               // the host whose process is stopped
	counted   map[string]summary   // by host, from the last call of Counts
	servers   []*http.Server

	requests, refusals atomic.Int64

	mu      sync.Mutex // guards notices
	notices []alarm.Notice
}

// Start starts a site, and returns when all guests are protected and nothing changes. The caller must close it.
func Start(ctx context.Context, o Options) (*Site, error) {
	s := &Site{Options: o, namespace: netns.None(), processes: map[string]*exec.Cmd{}, counted: map[string]summary{}}
	if err := s.start(ctx); err != nil {
		s.Close()
		return nil, fmt.Errorf("start a site of %v, with logs in %s: %w", o.Size, o.Out, err)
	}
	return s, nil
}

func (s *Site) start(ctx context.Context) (err error) {
	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-w", "-buildvcs=false", "-tags=libvirt_dlopen",
		"-o", s.program(), "github.com/hamgr/hamgr/cmd/hamgr")
	if text, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build hamgr: %w: %s", err, text)
	}
	if s.root, err = os.MkdirTemp("", "site"); err != nil { // A socket's path must be short.
		return err
	}
	z := spec{Root: s.root, Patience: s.Patience}
	if z.Receiver, err = s.createNetwork(); err != nil {
		return fmt.Errorf("create its network namespace: %w", err)
	}

	count := s.Hosts
	if count > maxProcesses {
		count = fewProcesses
	}
	if err := s.seed(z, count); err != nil {
		return fmt.Errorf("store its state: %w", err)
	}
	for host := count; host < s.Hosts; host++ {
		z.StandIns = append(z.StandIns, host)
	}
	// The managers come last, so that they find all other hosts alive.
	for z.Host = count - 1; z.Host >= 0; z.Host, z.StandIns = z.Host-1, nil {
		if err := s.launch(ctx, z); err != nil {
			return fmt.Errorf("start %s: %w", Host(z.Host), err)
		}
	}
	for host := range s.Hosts {
		if err := s.serve("unix", s.socket(Host(host), countedSocket), s.countingProxy(Host(host))); err != nil {
			return err
		}
	}
	return s.settle(ctx)
}

func (s *Site) program() string { return filepath.Join(s.Out, "hamgr") }

func (s *Site) socket(host, name string) string { return filepath.Join(s.root, host, name) }

// createNetwork creates the namespace, and returns the URL of the alarm receiver in it.
func (s *Site) createNetwork() (receiver string, err error) {
	err = netspace.OnThread(func() (err error) {
		if s.namespace, err = netns.New(); err != nil {
			return err
		}
		lo := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "lo"}}
		err = netlink.LinkSetUp(lo)
		for host := 0; host < s.Hosts && err == nil; host++ { // A node searches for routes unless its peers are in its subnet.
			err = netlink.AddrAdd(lo, &netlink.Addr{IPNet: &net.IPNet{IP: net.ParseIP(address(host)), Mask: net.CIDRMask(24, 32)}})
		}
		if err != nil {
			return err
		}
		const addr = "127.0.0.1:8080"
		receiver = "http://" + addr
		return s.serve("tcp", addr, http.HandlerFunc(s.receive))
	})
	return receiver, err
}

// serve answers requests until the site is closed.
func (s *Site) serve(network, addr string, h http.Handler) error {
	ln, err := net.Listen(network, addr)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: h}
	s.servers = append(s.servers, server)
	go server.Serve(ln) // It returns when the server is closed.
	return nil
}

// seed gives each host an identity, and the first hosts a Raft snapshot with the initial state.
func (s *Site) seed(z spec, processes int) error {
	authority, err := identity.NewAuthority("hamgr")
	if err != nil {
		return err
	}
	state, members := s.State(), raft.Configuration{}
	for host := range s.Hosts {
		n, dir := state.Nodes[Host(host)], z.config(host).Identity
		if err := authority.Enroll(dir, n.Name, netip.MustParseAddr(n.Addr)); err != nil {
			return err
		}
		who, err := identity.Load(dir)
		if err != nil {
			return err
		}
		n.Certificate = who.Certificate
		state.Nodes[n.Name], state.Certificates[n.Name] = n, who.Certificate

		member := raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(n.Name), Address: raft.ServerAddress(n.Addr)}
		if host < managers {
			member.Suffrage = raft.Voter
			if err := authority.Save(dir); err != nil {
				return err
			}
		}
		members.Servers = append(members.Servers, member)
	}

	_, addressEncoder := raft.NewInmemTransport("")
	for host := range processes {
		store, err := raft.NewFileSnapshotStore(serve.RaftDir(z.config(host).DataDir), 1, io.Discard)
		if err != nil {
			return err
		}
		sink, err := store.Create(raft.SnapshotVersionMax, state.Index, 1, members, 1, addressEncoder)
		if err != nil {
			return err
		}
		if err := errors.Join(json.NewEncoder(sink).Encode(state), sink.Close()); err != nil {
			return err
		}
	}
	return nil
}

// launch starts a process, and waits until it answers.
func (s *Site) launch(ctx context.Context, z spec) error {
	host := Host(z.Host)
	text, err := json.Marshal(z)
	if err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(s.Out, fmt.Sprintf("%d-%d-%s.log", s.Hosts, s.Guests, host)))
	if err != nil {
		return err
	}
	defer log.Close()

	c := exec.Command("/proc/self/exe")
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), nodeVariable+"="+string(text)), log, log
	// Linux divides the CPU time among sessions, so each node gets a share of its own, as a service would.
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if _, err := c.StdinPipe(); err != nil { // See exitWithParent.
		return err
	}
	if err := netspace.In(s.namespace, c.Start); err != nil {
		return err
	}
	s.processes[host] = c
	if !wait.Within(ctx, settleLimit, 50*time.Millisecond, func() bool {
		_, err = s.summary(ctx, host)
		return err == nil
	}) {
		return err
	}
	return nil
}

// settle waits until all guests are protected, all nodes have the same state, and that has stopped changing.
func (s *Site) settle(ctx context.Context) error {
	var last uint64
	var why error
	settled := wait.Within(ctx, settleLimit, partsPause+obeyPause, func() bool {
		before := last
		for host := range s.processes {
			var sum summary
			sum, why = s.summary(ctx, host)
			if last = sum.Index; why == nil && (last == 0 || last != before || sum.Unprotected > 0) {
				why = fmt.Errorf("%s is at log index %d, with %d guests that lack a replica", host, last, sum.Unprotected)
			}
			if why != nil {
				return false
			}
		}
		return true
	})
	if !settled {
		return fmt.Errorf("the cluster has not settled: %w", errors.Join(why, ctx.Err()))
	}
	return nil
}

// Close stops all processes, and deletes everything but the logs.
func (s *Site) Close() {
	for _, c := range s.processes {
		_ = c.Process.Kill() // It may have exited.
	}
	for _, c := range s.processes {
		_ = c.Wait() // It reports the signal.
	}
	for _, server := range s.servers {
		server.Close()
	}
	s.namespace.Close()
	os.RemoveAll(s.root)
}
