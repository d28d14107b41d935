package cluster

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/internal/durable"
)

const (
	// rosterFile is in the Raft directory, so that it is removed together with the log.
	rosterFile = "certificates.json"
	// rosterRetry is the pause after the roster could not be saved.
	rosterRetry = 5 * time.Second
)

// roster is the newest knowledge that this node has ever had about certificates. The state cannot serve that purpose:
// after a restart it is an old snapshot, or empty, until a leader has committed the log again.
type roster struct {
	mu     sync.Mutex
	known  rosterData
	source *core.State // the state that known was last compared with
	dirty  bool        // known differs from the file

	// unconfirmed holds the fingerprint that each name presented most recently while there was no leader.
	unconfirmed map[string]string
}

// rosterData is the content of rosterFile.
type rosterData struct {
	Index     uint64              `json:"index"`
	Valid     map[string][]string `json:"valid"`     // fingerprints by node or user; none for a removed node
	Witnesses []string            `json:"witnesses"` // fingerprints
	Revoked   []string            `json:"revoked"`   // fingerprints of nodes, oldest first
}

// update takes over the certificates of s, unless s is an old state that is being replayed.
func (r *roster) update(s *core.State, caughtUp bool) {
	if s == r.source || s.Index < r.known.Index && !caughtUp {
		return
	}
	r.source = s
	next := rosterData{Index: s.Index, Valid: map[string][]string{}}
	for _, name := range slices.Sorted(maps.Keys(s.Certificates)) {
		node := s.Nodes[name]
		next.Valid[name] = slices.DeleteFunc([]string{s.Certificates[name], node.Certificate}, func(f string) bool {
			return !s.Admits(name, f)
		})
		if node.Witness {
			next.Witnesses = append(next.Witnesses, node.Certificate)
		}
	}
	next.Revoked = r.known.revokedIn(next, s.Revoked)
	sameLists := slices.Equal(next.Witnesses, r.known.Witnesses) && slices.Equal(next.Revoked, r.known.Revoked)
	r.dirty = r.dirty || !sameLists || !maps.EqualFunc(next.Valid, r.known.Valid, slices.Equal)
	r.known = next
}

// revokedIn returns d.Revoked plus the fingerprints that the cluster has recorded as revoked, plus those that are
// valid in d but not in next. The last group matters while an older node keeps the cluster from recording any.
func (d rosterData) revokedIn(next rosterData, recorded []string) []string {
	all := slices.Concat(d.Revoked, recorded)
	for name, fingerprints := range d.Valid {
		if identity.IsUser(name) {
			continue // an unknown user is always refused
		}
		for _, f := range fingerprints {
			if !slices.Contains(next.Valid[name], f) {
				all = append(all, f)
			}
		}
	}
	seen := make(map[string]bool, len(all))
	all = slices.DeleteFunc(all, func(f string) bool {
		duplicate := seen[f]
		seen[f] = true
		return duplicate
	})
	return all[max(0, len(all)-2*core.RevokedKept):]
}

// Standing returns how far this node trusts a certificate that the cluster's CA has signed.
func (c *Cluster) Standing(who identity.Credential) identity.Standing {
	r := &c.roster
	r.mu.Lock()
	defer r.mu.Unlock()
	s := c.machine.state.Load()
	caughtUp := c.caughtUp(s)
	r.update(s, caughtUp)

	valid, recorded := r.known.Valid[who.Name]
	switch {
	case slices.Contains(valid, who.Fingerprint):
		delete(r.unconfirmed, who.Name) // the node still uses the certificate that is on record
		if who.Witness || slices.Contains(r.known.Witnesses, who.Fingerprint) {
			return identity.Witness
		}
		return identity.Member
	case identity.IsUser(who.Name), slices.Contains(r.known.Revoked, who.Fingerprint):
		return identity.Refused
	}

	// This node may have missed the change that made the certificate valid, and only the leader can tell it. The
	// leader may be that very node. Its first heartbeat arrives before the log entry with its certificate does.
	leader, _ := c.Leader()
	if leader == "" {
		r.unconfirmed[who.Name] = who.Fingerprint
	}
	switch {
	case !recorded && c.configured(s, who.Name):
		return identity.Unregistered
	case leader == "", s.Index == 0:
		return identity.Unconfirmed
	case leader == who.Name && (!caughtUp || r.unconfirmed[leader] == who.Fingerprint):
		return identity.Unconfirmed
	}
	return identity.Refused
}

// configured reports whether this node has been told of a node by other means than a certificate in the state.
func (c *Cluster) configured(s *core.State, name string) bool {
	return s.Managers[name] != "" || c.cfg.Managers[name] != "" || c.cfg.Others[name] != ""
}

// Admits reports whether this node accepts any connection from the owner of a certificate. See Standing.
func (c *Cluster) Admits(node, certificate string) bool {
	return c.Standing(identity.Credential{Name: node, Fingerprint: certificate}) != identity.Refused
}

// loadRoster reads the roster. If the file is unreadable, peers are limited until a leader has sent the log.
func (c *Cluster) loadRoster() {
	c.roster.unconfirmed = map[string]string{}
	var data rosterData
	err := durable.ReadJSON(filepath.Join(c.cfg.Dir, rosterFile), &data)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		c.log.Warn("cannot read the list of known certificates; it will be rebuilt from the log", "err", err)
	case c.emptyLog:
		c.roster.known.Revoked = data.Revoked // the rest describes a log that is gone
	default:
		c.roster.known = data
	}
}

// keepRoster saves the roster whenever it changes, until the cluster is closed.
func (c *Cluster) keepRoster() {
	changed, stop := c.machine.watch()
	defer stop()
	var failing bool
	for {
		err := c.saveRoster()
		if err != nil && !failing {
			c.log.Warn("cannot save the list of known certificates; will keep trying", "err", err)
		}
		var retry <-chan time.Time
		failing = err != nil
		if failing {
			retry = time.After(rosterRetry)
		}
		select {
		case <-c.down:
			_ = c.saveRoster() // a failure has been reported above
			return
		case <-changed:
		case <-retry:
		}
	}
}

func (c *Cluster) saveRoster() error {
	r := &c.roster
	r.mu.Lock()
	s := c.machine.state.Load()
	r.update(s, c.caughtUp(s))
	data, dirty := r.known, r.dirty
	r.dirty = false
	r.mu.Unlock()
	if !dirty {
		return nil
	}
	err := durable.ReplaceJSON(filepath.Join(c.cfg.Dir, rosterFile), data)
	if err != nil {
		r.mu.Lock()
		r.dirty = true
		r.mu.Unlock()
	}
	return err
}
