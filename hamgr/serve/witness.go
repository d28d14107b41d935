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
	"github.com/hamgr/hamgr/hamgr/api"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// voteAgain is the time between two looks whether the witness is to vote.
	voteAgain = time.Second
	// voteTimeout bounds one change of the managers.
	voteTimeout = 10 * time.Second
)

// Witness is the Role of a node that is no host: it only decides with the others.
type Witness struct{}

// Register is Role's.
func (Witness) Register(c *cluster.Config) { c.Witness = true }

// Watch is Role's. Also hosts that know nothing of witnesses see that there is no room for replicas.
func (Witness) Watch(d *detector.Config, _ Parts) { d.MemoryFree = func() uint64 { return 0 } }

// Start is Role's.
func (Witness) Start(n *Node, part Parts) (api.Agent, error) {
	part("witness", func(ctx context.Context) error {
		if err := n.Join(ctx); err != nil {
			return err
		}
		n.vote(ctx)
		return nil
	})
	return newNoGuests(n.Config, n.Network), nil
}

// votedFile is beside the cluster's log, and goes with it: it says that this witness has had its vote.
const votedFile = "voted"

// vote gets this witness its vote, once. If somebody takes that away, it stays away.
func (n *Node) vote(ctx context.Context) {
	voted := filepath.Join(RaftDir(n.Config.DataDir), votedFile)
	for said := ""; ; {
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
		if err != nil && err.Error() != said && ctx.Err() == nil {
			said = err.Error()
			n.Log.Warn("this witness does not have a vote yet", "err", err)
		}
		if wait.For(ctx, voteAgain) != nil {
			return
		}
	}
}

// nextManager is who is to be a manager next, so that a witness is of use: an odd number of them decides, and one alone is no better with
// one more. So a second host comes before the witness, and a witness that would make the number even waits until one of the others has gone.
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
	at := client.NewPeerClient(n.Endpoint, leader)
	at.User = "witness " + n.Config.Node
	if err := at.Do(ctx, http.MethodPost, "/v1/managers/"+url.PathEscape(name)+"?unasked", nil, nil); err != nil {
		return fmt.Errorf("make %s a manager: %w", name, err)
	}
	return nil
}

// noGuests is the api.Agent of a witness.
type noGuests struct {
	hosts.Host
	network hosts.Network
	cfg     config.Config
}

// newNoGuests has all questions about guests fail before anybody is asked.
func newNoGuests(cfg config.Config, network hosts.Network) noGuests {
	refuse := func() (*identity.Identity, error) {
		return nil, apiv1.Failure(apiv1.CodeNotFound, "specify a host; see hamgr node list", "%s is a witness, and has no guests", cfg.Node)
	}
	return noGuests{hosts.Over(client.NewClient("https://witness", refuse)), network, cfg}
}

func (noGuests) Guests(context.Context) ([]apiv1.HostGuest, error)     { return nil, nil }
func (noGuests) Sightings(context.Context) ([]core.GuestReport, error) { return nil, nil }
func (noGuests) Failovers(string) ([]apiv1.Failover, error)            { return nil, nil }

func (w noGuests) Paths(ctx context.Context, to []string) (apiv1.Paths, error) {
	return w.network.Paths(ctx, to)
}

func (noGuests) ServeFunction(_ string, conn io.ReadWriteCloser) error { return conn.Close() }

const (
	// diskTries writes are measured, and the slowest counts.
	diskTries = 5
	// A vote is on the voter's disk before it counts, which takes about three such writes. With slowDisk it may come too late for an
	// election, and with uselessDisk all do.
	slowDisk    = 100 * time.Millisecond
	uselessDisk = 400 * time.Millisecond
)

// Check measures what a witness needs: a disk that keeps the log.
func (w noGuests) Check(context.Context) []apiv1.CheckResult {
	r := apiv1.CheckResult{Name: "disk", OK: true}
	file := filepath.Join(w.cfg.DataDir, "check")
	defer os.Remove(file)
	var slowest time.Duration
	for range diskTries {
		began := time.Now()
		if err := durable.Replace(file, []byte("hamgr check")); err != nil {
			return []apiv1.CheckResult{{Name: "disk", Detail: err.Error(), Advice: "free some space there, or set data_dir to another disk" + config.InFile}}
		}
		slowest = max(slowest, time.Since(began))
	}
	r.Detail = fmt.Sprintf("the slowest test write in %s took %d ms", w.cfg.DataDir, slowest.Milliseconds())
	if r.OK = slowest <= uselessDisk; slowest > slowDisk {
		r.Advice = "leader elections may be slow: set data_dir to a faster disk, or election_timeout to 2s on all nodes"
	}
	return []apiv1.CheckResult{r}
}
