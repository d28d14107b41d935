package serve

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/address"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// addressGrace is for how long a host that starts may take to get its address. Then hamgr keeps the one that it had.
	addressGrace = 15 * time.Second
	// addressLimit bounds the wait at a start. systemd starts hamgr again then.
	addressLimit = time.Minute
	addressEvery = time.Second
	// clonePause keeps systemd from restarting a refused clone in a tight loop.
	clonePause = 5 * time.Second
	// renewEvery is much less than a kept address lasts.
	renewEvery = 10 * time.Second

	keptAdvice = "; hamgr keeps it for cluster traffic. To switch to the new address, run hamgr node set-address on that host"
)

// atCertificate has this node use the address in its certificate, at which the others reach it, whatever its settings say. problem is for people;
// empty: they say the same.
func atCertificate(cfg *config.Config, who *identity.Identity) (problem string) {
	if who.CheckAddr(cfg.Addr) == nil || who.Addr() == "" {
		return ""
	}
	problem = fmt.Sprintf("its settings contain the address %s, but hamgr uses %s, at which the cluster knows it; remove addr from the settings and use hamgr node set-address", cfg.Addr, who.Addr())
	cfg.Addr = who.Addr()
	if cfg.Managers[cfg.Node] != "" {
		cfg.Managers = maps.Clone(cfg.Managers)
		cfg.Managers[cfg.Node] = cfg.Addr
	}
	return problem
}

// ownAddress has this node reachable at its address, also when its host has lost that (package address).
type ownAddress struct {
	addr  netip.Addr
	file  string // where the host had it last
	place address.Place
	log   *slog.Logger
	guard cloneGuard

	kept    bool      // by this process or an earlier one; false: the host has the address itself
	renewed time.Time // by this process

	beside map[netip.Addr]bool // nodes of another network that are on the same wire
	looked time.Time           // for these
}

func newOwnAddress(cfg config.Config, log *slog.Logger) *ownAddress {
	a := &ownAddress{file: filepath.Join(cfg.DataDir, "address.yaml"), log: log, beside: map[netip.Addr]bool{}}
	a.guard = cloneGuard{node: cfg.Node, dataDir: cfg.DataDir, witness: cfg.Witness}
	a.addr, _ = netip.ParseAddr(cfg.Addr) // it was validated
	text, err := os.ReadFile(a.file)
	if err == nil {
		err = yaml.Unmarshal(text, &a.place)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("failed to read the last known interface of this host's address", "err", err)
	}
	return a
}

// admitMachine refuses a clone of this node, and otherwise records the machine for the next start.
func (a *ownAddress) admitMachine(ctx context.Context, hasAddress bool) error {
	a.guard.now = thisMachine()
	was, err := a.guard.recorded()
	if err != nil {
		a.log.Warn("cannot check whether this machine is a clone", "err", err)
	}
	if err := a.guard.check(was, hasAddress); err != nil {
		_ = wait.For(ctx, clonePause) // the refusal stands if ctx ends first
		return err
	}
	if !hasAddress {
		return nil
	}
	if err := a.guard.record(was); err != nil {
		a.log.Warn("a clone of this machine may not be recognised", "err", err)
	}
	return nil
}

// await returns when the address can be used. It returns ErrClone before a clone could claim the address.
func (a *ownAddress) await(ctx context.Context, peers []netip.Addr) error {
	for began := time.Now(); ; {
		err := transport.Usable(a.addr)
		if err == nil {
			return a.admitMachine(ctx, true)
		}
		overdue := time.Since(began) > addressGrace
		if overdue || a.place.Interface == "" {
			if err := a.admitMachine(ctx, false); err != nil {
				return err
			}
		}
		if a.place.Interface != "" && overdue {
			if _, keep := a.look(ctx, peers); keep != nil {
				err = keep
			} else if err = transport.Usable(a.addr); err == nil {
				return nil
			}
		}
		if a.place.Interface == "" || time.Since(began) > addressLimit {
			return fmt.Errorf("this host does not have its address %s: %w; if the address has changed permanently, run hamgr node set-address", a.addr, err)
		}
		if err := wait.For(ctx, addressEvery); err != nil {
			return err
		}
	}
}

// awaitSecond says why a node has to do without its second address; empty: the host has it, or gets it soon.
func awaitSecond(ctx context.Context, second string) (problem string) {
	addr, err := netip.ParseAddr(second)
	for began := time.Now(); err == nil; err = wait.For(ctx, addressEvery) {
		unusable := transport.Usable(addr)
		if unusable == nil {
			return ""
		}
		if time.Since(began) > addressGrace {
			return fmt.Sprintf("this host does not have its second_addr %s: correct that, and restart hamgr", second)
		}
	}
	return ""
}

// resume takes over an address that an earlier process has kept, and returns the problem that look will find. It does not probe, so
// the node can register with that problem at once.
func (a *ownAddress) resume() (problem string) {
	if _, has, err := address.Find(a.addr); err != nil || has || a.place.Interface == "" {
		return ""
	}
	a.kept = true
	return a.gone() + keptAdvice
}

// look keeps the address if the host has lost it. problem is for people; empty: the host has it.
func (a *ownAddress) look(ctx context.Context, peers []netip.Addr) (problem string, err error) {
	place, has, err := address.Find(a.addr)
	switch {
	case err != nil:
		return "", err
	case has:
		if a.kept {
			a.log.Info("this host has its address again", "addr", a.addr)
			err = a.place.Drop(a.addr)
		}
		a.kept, a.renewed = false, time.Time{}
		if place != a.place {
			err = errors.Join(err, a.note(place))
		}
		return "", err
	case a.place.Interface == "": // one that no interface has, such as 127.0.0.2
		return "", nil
	}
	problem = a.gone()
	if time.Since(a.renewed) >= renewEvery {
		if err := a.place.Keep(ctx, a.addr, peers); err != nil {
			return problem + fmt.Sprintf("; hamgr cannot keep it: %v", err), err
		}
		if a.renewed.IsZero() {
			a.log.Warn("this host has lost its address; hamgr keeps it for cluster traffic", "addr", a.addr, "interface", a.place.Interface)
		}
		a.kept, a.renewed = true, time.Now()
	}
	return problem + keptAdvice, nil
}

// gone says that the host has lost the address, for people.
func (a *ownAddress) gone() string {
	text := fmt.Sprintf("its address %s is gone from %s", a.addr, a.place.Interface)
	if now := a.place.Others(); now != "" {
		text += ", which has " + now
	}
	return text
}

func (a *ownAddress) note(place address.Place) error {
	text, err := yaml.Marshal(place)
	if err == nil {
		err = durable.Replace(a.file, text)
	}
	if err == nil {
		a.place = place
	}
	return err
}

// reach finds silent nodes that have an address of another network. It looks for them now and then.
func (a *ownAddress) reach(ctx context.Context, silent []netip.Addr) {
	if a.kept || time.Since(a.looked) < renewEvery {
		return
	}
	a.looked = time.Now()
	for _, peer := range slices.AppendSeq(silent, maps.Keys(a.beside)) {
		ok, err := a.place.Reach(ctx, a.addr, peer)
		if err != nil && ctx.Err() == nil {
			a.log.Warn("failed to set up a route to another node", "addr", peer, "err", err)
		}
		if delete(a.beside, peer); ok {
			a.beside[peer] = true
		}
	}
}

// follow looks again and again until ctx ends, and reports what is wrong each time.
func (a *ownAddress) follow(ctx context.Context, nodes func() (all, silent []netip.Addr), report func(problem string)) {
	for said := ""; ; {
		all, silent := nodes()
		problem, err := a.look(ctx, all)
		if err != nil && problem != said && ctx.Err() == nil {
			a.log.Warn("the address of this host needs attention", "addr", a.addr, "err", err)
		}
		said = problem
		report(problem)
		a.reach(ctx, silent)
		if wait.For(ctx, addressEvery) != nil {
			return
		}
	}
}

// addresses are those of the nodes, and of these the ones that this node does not hear.
func (n *Node) addresses() (all, silent []netip.Addr) {
	k, quiet := n.known(), map[string]string{}
	for _, nodes := range []map[string]string{k.Managers, k.Others} {
		for name, addr := range nodes {
			if name != n.Config.Node && n.detector.Status()[name].State != detector.Alive {
				quiet[name] = addr
			}
		}
	}
	return addresses(k.Managers, k.Others), addresses(quiet)
}

// OtherAddresses are those that this host has now where it had its address last, for people.
func OtherAddresses(cfg config.Config) string { return newOwnAddress(cfg, Log(cfg)).place.Others() }

// addresses are those of other nodes, as far as they are addresses.
func addresses(all ...map[string]string) (list []netip.Addr) {
	for _, nodes := range all {
		for _, text := range nodes {
			if a, err := netip.ParseAddr(text); err == nil {
				list = append(list, a)
			}
		}
	}
	return list
}
