package archive

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/test/check"
)

// chains makes count nightly backups, in chains of the given length.
func (g *guest) chains(t *testing.T, dir string, count, length int) (all []Backup) {
	t.Helper()
	for night := range count {
		g.fill(night%8, byte(night+1))
		b, err := nightly(t.Context(), dir, g.source(), length)
		check.Must(t, err)
		all = append(all, b)
	}
	return all
}

func wantRemaining(t *testing.T, all []Backup, want ...int) {
	t.Helper()
	var got []int
	for i, b := range all {
		if exists(b.Dir) {
			got = append(got, i)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the backups %v, want %v", got, want)
	}
}

func (g *guest) prune(t *testing.T, dir string, p Policy) {
	t.Helper()
	_, err := Prune(t.Context(), dir, g.name, p)
	check.Must(t, err)
}

func TestPruneKeepsWhatIsNeeded(t *testing.T) {
	dir, g, other := t.TempDir(), newGuest(), newGuest()
	other.name = "web"
	others := other.chains(t, dir, 2, 1)
	all := g.chains(t, dir, 8, 3)
	if _, err := Prune(t.Context(), dir, g.name, Policy{}); err == nil {
		t.Error("an empty policy was accepted")
	}
	g.prune(t, dir, Policy{Last: 3})
	wantRemaining(t, all, 3, 4, 5, 6, 7)
	wantRemaining(t, others, 0, 1)
	wantEntries(t, dir, 7)
}

func TestPruneStopsAtAnUnreadableManifest(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"empty":        func(path string) error { return os.Truncate(path, 0) },
		"missing":      os.Remove,
		"newer format": func(path string) error { return os.WriteFile(path, []byte(`{"format":2}`), 0o600) },
	} {
		dir, g := t.TempDir(), newGuest()
		all := g.chains(t, dir, 4, 2)
		check.Must(t, damage(all[1].path(manifestFile)))
		_, err := Prune(t.Context(), dir, g.name, Policy{Last: 1})
		wantError(t, name, err, all[1].Name())
		wantRemaining(t, all, 0, 1, 2, 3)
	}
}

func TestPruneKeepsTheLastGoodBackup(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	all := g.chains(t, dir, 3, 1)
	patch(t, all[2].path("vda.qcow2"), blockSize, []byte("?"))
	wantError(t, "verify", new(Verifier).Verify(t.Context(), all[2]), "damaged")
	g.at = time.Now().AddDate(10, 0, 0) // a wrong clock
	all = append(all, g.chains(t, dir, 1, 1)...)
	g.prune(t, dir, Policy{Last: 1})
	wantRemaining(t, all, 1, 3)
}

func TestPruneSkipsBackupsInUse(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	all := g.chains(t, dir, 4, 3)
	reader := chainOf(t, all[1])
	g.prune(t, dir, Policy{Last: 1})
	wantRemaining(t, all, 0, 1, 3)
	reader.Close()
	g.prune(t, dir, Policy{Last: 1})
	wantRemaining(t, all, 3)
	if _, err := all[1].OpenChain(t.Context()); err == nil {
		t.Error("a pruned backup was opened")
	}
}

func TestPruneKeepsTheParentOfAnotherDirectory(t *testing.T) {
	full, daily, g := t.TempDir(), t.TempDir(), newGuest()
	all := g.chains(t, full, 2, 1)
	parent := chainOf(t, all[0])
	_, err := Write(t.Context(), daily, g.source(), options(parent))
	check.Must(t, err)
	parent.Close()
	g.prune(t, full, Policy{Last: 1})
	wantRemaining(t, all, 0, 1)
	g.chains(t, daily, 1, 1)
	g.prune(t, daily, Policy{Last: 1})
	g.prune(t, full, Policy{Last: 1})
	wantRemaining(t, all, 1)
}

// countdown is a context that is cancelled after Err has been called a number of times.
type countdown struct {
	context.Context
	left int
}

func (c *countdown) Err() error {
	if c.left--; c.left < 0 {
		return context.Canceled
	}
	return nil
}

func TestInterruptedPruneBreaksNoChain(t *testing.T) {
	dir, g := t.TempDir(), newGuest()
	all := g.chains(t, dir, 5, 4)
	for steps := 0; ; steps++ {
		_, err := Prune(&countdown{t.Context(), steps}, dir, g.name, Policy{Last: 1})
		for _, b := range all {
			if exists(b.Dir) {
				check.Must(t, new(Verifier).Verify(t.Context(), b))
			}
		}
		if !errors.Is(err, context.Canceled) {
			check.Must(t, err)
			break
		}
	}
	wantRemaining(t, all, 4)
	wantEntries(t, dir, 1)
}

// A check of the newest backup finds damage in the full backup of its chain. The chain before it is intact.
func TestSafetyPruneKeepsARestorableBackup(t *testing.T) {
	for name, find := range map[string]func(*Chain) error{
		"restore": func(c *Chain) error {
			_, err := c.ExtractFor(t.Context(), "web 1", asuser.Self, t.TempDir(), nil, nil)
			return err
		},
		"scrub":  func(c *Chain) error { return c.Scrub(t.Context(), true, nil) },
		"verify": func(c *Chain) error { return new(Verifier).Verify(t.Context(), c.Backup) },
	} {
		dir, g := t.TempDir(), newGuest()
		all := g.chains(t, dir, 6, 3)
		patch(t, all[3].path("vda.qcow2"), blockSize, []byte("?"))
		wantError(t, name, find(chainOf(t, all[5])), all[3].path("vda.qcow2")+" is damaged")

		g.prune(t, dir, Policy{Last: 2})
		if _, err := restored(t, all[2]); err != nil {
			t.Errorf("%s: got %v, want the intact chain kept", name, err)
		}
	}
}
