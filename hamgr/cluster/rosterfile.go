package cluster

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/internal/durable"
)

const (
	// rosterFile is in the Raft directory, so that it is removed together with the log.
	rosterFile = "certificates.json"
	// rosterRetry is the pause after the roster could not be saved.
	rosterRetry = 5 * time.Second
)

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
