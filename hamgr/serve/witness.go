package serve

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/netcheck"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// voteInterval is the time between two attempts to make the witness a manager.
	voteInterval = time.Second
	// voteTimeout limits one change of the managers.
	voteTimeout = 10 * time.Second
)

// Witness is the Role of a node that votes but runs no guests.
type Witness struct{}

// Register implements Role.
func (Witness) Register(c *cluster.Config) { c.Witness = true }

// Watch implements Role. It reports no free memory, so that even older hosts, which do not know about witnesses, place
// no replica here.
func (Witness) Watch(d *detector.Config, _ Parts) { d.MemoryFree = func() uint64 { return 0 } }

// Start implements Role. It joins the cluster in the background, and then asks to become a manager (a voting node).
func (Witness) Start(n *Node, runTask Parts) (hosts.Host, error) {
	runTask("witness", func(ctx context.Context) error {
		if err := n.Join(ctx); err != nil {
			return err
		}
		n.obtainVote(ctx)
		return nil
	})
	return newWitnessHandlers(n.Config, n.Network), nil
}

// votedFile records that this witness has been a manager. It is in the Raft directory, and is deleted with the log.
const votedFile = "voted"

// obtainVote makes this witness a manager. It does so only once, so that an operator can take the vote away again.
func (n *Node) obtainVote(ctx context.Context) {
	voted := filepath.Join(RaftDir(n.Config.DataDir), votedFile)
	for lastError := ""; ; {
		if _, err := os.Stat(voted); err == nil {
			return
		}
		s := n.State()
		var err error
		if s.Managers[n.Config.Node] != "" {
			err = durable.Replace(voted, nil)
		} else if next := nextManager(s, n.Config.Node); next != "" {
			err = n.addManager(ctx, next)
		}
		if err != nil && err.Error() != lastError && ctx.Err() == nil {
			lastError = err.Error()
			n.Log.Warn("this witness does not have a vote yet", "err", err)
		}
		if wait.Sleep(ctx, voteInterval) != nil {
			return
		}
	}
}

// nextManager returns the node that should become a manager next, or "" if the witness has to wait. The witness is
// useful only as the vote that makes the number of managers odd. With a single manager, a second host is therefore
// added first. With three or five, the witness waits until one of them is removed.
func nextManager(s core.State, witness string) string {
	switch n := len(s.Managers); {
	case n == 1:
		for _, host := range s.Hosts() {
			if s.Managers[host] == "" {
				return host
			}
		}
	case n > 0 && n%2 == 0:
		return witness
	}
	return ""
}

func (n *Node) addManager(ctx context.Context, name string) error {
	_, leader := n.cluster.Leader()
	if leader == "" {
		return cluster.ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, voteTimeout)
	defer cancel()
	leaderClient := client.NewPeerClient(n.Endpoint, leader)
	leaderClient.User = "witness " + n.Config.Node
	// "unasked" says that no operator has requested this change, so the automatic selection of managers stays on.
	path := "/v1/managers/" + url.PathEscape(name) + "?unasked"
	if err := leaderClient.Do(ctx, http.MethodPost, path, nil, nil); err != nil {
		return fmt.Errorf("make %s a manager: %w", name, err)
	}
	return nil
}

// witnessHandlers implements the host requests that a witness answers.
type witnessHandlers struct{ cfg config.Config }

// newWitnessHandlers returns the hosts.Host of a witness. Requests about a particular guest fail.
func newWitnessHandlers(cfg config.Config, network *netcheck.Network) hosts.Host {
	err := apiv1.Failure(apiv1.CodeNotFound, "specify a host; see hamgr node list",
		"%s is a witness, and has no guests", cfg.Node)
	return hosts.Failing(err).With(witnessHandlers{cfg}, network)
}

func (witnessHandlers) Guests(context.Context) ([]apiv1.HostGuest, error)     { return nil, nil }
func (witnessHandlers) Sightings(context.Context) ([]core.GuestReport, error) { return nil, nil }
func (witnessHandlers) Failovers(string) ([]apiv1.Failover, error)            { return nil, nil }

func (witnessHandlers) ServeFunction(_ string, conn io.ReadWriteCloser) error { return conn.Close() }

const (
	// diskTestWrites is the number of writes that Check times. The slowest one counts.
	diskTestWrites = 5
	// A node must store its vote before it answers, which takes about three such writes. If a write takes longer than
	// slowDisk, votes may be too late for an election. If it takes longer than uselessDisk, they always are.
	slowDisk    = 100 * time.Millisecond
	uselessDisk = 400 * time.Millisecond
)

// Check tests the only requirement of a witness: a disk that is fast enough for the Raft log.
func (w witnessHandlers) Check(context.Context) []apiv1.CheckResult {
	r := apiv1.CheckResult{Name: "disk"}
	file := filepath.Join(w.cfg.DataDir, "check")
	defer os.Remove(file)
	var slowest time.Duration
	for range diskTestWrites {
		began := time.Now()
		if err := durable.Replace(file, []byte("hamgr check")); err != nil {
			r.Detail, r.Advice = err.Error(), "free some space there, or set data_dir to another disk"+config.InFile
			return []apiv1.CheckResult{r}
		}
		slowest = max(slowest, time.Since(began))
	}
	r.Detail = fmt.Sprintf("the slowest test write in %s took %d ms", w.cfg.DataDir, slowest.Milliseconds())
	r.OK = slowest <= uselessDisk
	if slowest > slowDisk {
		r.Advice = "leader elections may be slow: set data_dir to a faster disk, or election_timeout to 2s on all nodes"
	}
	return []apiv1.CheckResult{r}
}
