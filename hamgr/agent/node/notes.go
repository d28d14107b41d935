package node

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/durable"
)

// Notes say which part this host has in protections, as their primary or backup. A cluster that
// has lost its state asks for them (core.PlanRestore). They outlive hamgr and end with the host, as
// its guests do.
type Notes struct {
	path string
	log  *slog.Logger

	mu  sync.Mutex // guards all, and the file
	all map[string]core.Note
}

// OpenNotes reads what an earlier process has left. A file that cannot be read counts as none:
// then this host has nothing to say for its guests.
func OpenNotes(dir string, log *slog.Logger) *Notes {
	n := &Notes{path: filepath.Join(dir, "notes.json"), log: log, all: map[string]core.Note{}}
	all, _, err := durable.Record[map[string]core.Note](n.path).Load()
	if err != nil {
		log.Warn("failed to read this host's notes of its guests; hamgr state restore will not find them", "err", err)
	}
	maps.Copy(n.all, all)
	return n
}

// Noted is the highest generation that a host has noted, for its registration.
func Noted(dir string, log *slog.Logger) (highest uint64) {
	for _, n := range OpenNotes(dir, log).all {
		highest = max(highest, n.Generation)
	}
	return highest
}

// Primary notes that this host, the primary, is about to do what o says.
func (n *Notes) Primary(o core.Protection) error {
	return n.Write(o.Domain, core.Note{UUID: o.UUID, Generation: o.Generation, Primary: o.Primary, Backup: o.Backup})
}

// Alone notes that the guest runs here without a replica. That must not fail because of the note:
// if it cannot be written there is none at all, rather than one that names a backup.
func (n *Notes) Alone(o core.Protection) {
	o.Backup = ""
	if err := n.Primary(o); err != nil {
		n.log.Error("failed to record that the guest runs here without a replica; hamgr state restore will not find it", "domain", o.Domain, "err", err)
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.all, o.Domain)
		os.Remove(n.path)
	}
}

// Write notes this host's part in the protection of a domain, before the host acts on it. The
// note of an older generation changes nothing.
func (n *Notes) Write(domain string, note core.Note) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.all[domain]
	if old == note || old.UUID == note.UUID && old.Generation > note.Generation { // late
		return nil
	}
	next := maps.Clone(n.all)
	next[domain] = note
	return n.saveLocked(next)
}

// Forget drops the notes of guests whose protection has ended, as far as the cluster remembers it:
// hosts go by what the cluster remembers then.
func (n *Notes) Forget(s core.State) {
	n.mu.Lock()
	defer n.mu.Unlock()
	over := func(domain string, _ core.Note) bool {
		_, protected := s.Protections[domain]
		_, ended := s.Ended[domain]
		return ended && !protected
	}
	next := maps.Clone(n.all)
	maps.DeleteFunc(next, over)
	if len(next) == len(n.all) {
		return
	}
	if err := n.saveLocked(next); err != nil {
		n.log.Warn("failed to remove the notes of ended protections", "err", err)
	}
}

// List is all notes, by domain.
func (n *Notes) List() map[string]core.Note {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.all)
}

// saveLocked writes the file anew.
func (n *Notes) saveLocked(next map[string]core.Note) error {
	err := os.MkdirAll(filepath.Dir(n.path), 0o755)
	if err == nil {
		err = durable.Record[map[string]core.Note](n.path).Store(next)
	}
	if err != nil {
		return fmt.Errorf("record this host's part in a protection: %w", err)
	}
	n.all = next
	return nil
}

// noteKinds are the directories in DataDir that have a file for each guest.
var noteKinds = []string{"images", "connections", "handovers", "repairs"}

// NoteOf is the path of such a file.
func (n *Node) NoteOf(kind, uuid string) string {
	return filepath.Join(n.DataDir, kind, filepath.Base(uuid))
}

// ForgetNotes removes those of guests that are not protected any more.
func (n *Node) ForgetNotes(s core.State) {
	if s.Index == 0 { // nothing is known yet
		return
	}
	protected := map[string]bool{}
	for _, p := range s.Protections {
		protected[p.UUID] = true
	}
	for _, kind := range noteKinds {
		entries, _ := os.ReadDir(filepath.Join(n.DataDir, kind)) // the next call tries again
		for _, entry := range entries {
			name := entry.Name()
			if _, beingWritten := durable.Replaces(name); !protected[name] && !beingWritten {
				_ = durable.Remove(n.NoteOf(kind, name))
				n.connections.Delete(name)
			}
		}
	}
}
