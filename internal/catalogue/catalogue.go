// Package catalogue has what can fail at a host, with the scripts that do it and undo it. test/chaos does it to hosts of a lab,
// and hamgr chaos, where an entry says so, to those of its users.
package catalogue

import (
	"bytes"
	_ "embed"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"gopkg.in/yaml.v3"
)

// Role says which of the hosts, as things stand for the guest when a fault is due.
type Role string

// The roles of hosts.
const (
	Primary Role = "primary"
	Backup  Role = "backup"
	Other   Role = "other" // neither
	Each    Role = "each"  // all of them, one after another
)

// What a host does by itself after `do`.
const (
	Reboots = "reboots"
	IsOff   = "is off" // and has to be booted
)

// What a fault may end.
const (
	EndsGuest   = "guest"
	EndsReplica = "replica"
	EndsMemory  = "memory" // of the guest: it boots again, from its disks
)

// How the storage under disk_dir fails. These faults need hosts with volumes.
const (
	StoragePowerCut = "power-cut" // unsynced data is discarded
	StorageEIO      = "eio"       // reads and write-back fail
	StorageThinFull = "thin-full" // write-back fails for blocks that were never written
)

// Who does a fault to the hosts of users.
const (
	UsersToo  = "too"  // hamgr chaos, and the tests
	UsersOnly = "only" // hamgr chaos alone
)

// What hamgr does to a guest itself when it is asked to.
const (
	Move    = "move"     // the guest is handed over to its backup
	MoveNow = "move now" // its backup goes on from the last checkpoint
)

// Fault is one entry of the catalogue; catalogue.yaml says what the fields mean.
type Fault struct {
	Name  string              `yaml:"name"`
	What  string              `yaml:"what"`
	Each  []map[string]string `yaml:"each"`
	Hosts []string            `yaml:"hosts"`
	Users string              `yaml:"users"`
	On    []Role              `yaml:"on"`
	Needs []string            `yaml:"needs"`
	Lasts [2]time.Duration    `yaml:"lasts,flow"`
	Power bool                `yaml:"power"` // the executor's own: a shell cannot do it
	Order string              `yaml:"order"`
	Then  string              `yaml:"then"`
	Guest bool                `yaml:"guest"`
	Wish  bool                `yaml:"wish"`
	Ends  []string            `yaml:"ends"`
	With  []string            `yaml:"with"`
	Do    string              `yaml:"do"`
	Undo  string              `yaml:"undo"`
	Seen  string              `yaml:"seen"`

	Storage string `yaml:"storage"` // injected by the executor, like Power

	Vars  map[string]string `yaml:"-"` // one of Each
	Entry int               `yaml:"-"` // of the catalogue
}

//go:embed catalogue.yaml
var text []byte

// ForTests are the faults that tests do to their hosts, one for each of its variables.
func ForTests() ([]Fault, error) {
	all, err := Parse(text)
	return slices.DeleteFunc(all, func(f Fault) bool { return f.Users == UsersOnly }), err
}

// ForUsers are those that hamgr chaos does.
func ForUsers() ([]Fault, error) {
	all, err := Parse(text)
	return slices.DeleteFunc(all, func(f Fault) bool { return f.Users == "" }), err
}

// Parse reads a catalogue.
func Parse(text []byte) (out []Fault, err error) {
	var entries []Fault
	dec := yaml.NewDecoder(bytes.NewReader(text))
	dec.KnownFields(true)
	if err := dec.Decode(&entries); err != nil {
		return nil, fmt.Errorf("catalogue: %w", err)
	}
	for i, f := range entries {
		f.Entry = i
		if len(f.Each) == 0 {
			f.Each = []map[string]string{{}}
		}
		for _, vars := range f.Each {
			one := f.with(vars)
			if err := one.check(); err != nil {
				return nil, fmt.Errorf("catalogue: %s: %w", one.Name, err)
			}
			out = append(out, one)
		}
	}
	return out, nil
}

// with is a fault with these variables, also in its name.
func (f Fault) with(vars map[string]string) Fault {
	f.Vars, f.Each = vars, nil
	for k, v := range vars {
		f.Name = strings.ReplaceAll(f.Name, "{"+k+"}", v)
		f.What = strings.ReplaceAll(f.What, "{"+k+"}", v)
	}
	if e := vars["ends"]; e != "" {
		f.Ends = append(slices.Clone(f.Ends), e)
	}
	if u := vars["users"]; u != "" {
		f.Users = u
	}
	return f
}

func (f Fault) check() error {
	lasting := f.Lasts[1] > 0
	switch {
	case f.What == "" || strings.Contains(f.Name+f.What, "{"):
		return fmt.Errorf("its description is incomplete: %q", f.What)
	case len(f.On) == 0 || slices.ContainsFunc(f.On, func(r Role) bool { return r != Primary && r != Backup && r != Other && r != Each }):
		return fmt.Errorf("on %v", f.On)
	case slices.ContainsFunc(f.Ends, func(e string) bool { return e != EndsGuest && e != EndsReplica && e != EndsMemory }):
		return fmt.Errorf("ends %v", f.Ends)
	case f.Lasts[0] > f.Lasts[1] || lasting && f.Lasts[0] <= 0:
		return fmt.Errorf("lasts %v", f.Lasts)
	case f.Then != "" && f.Then != Reboots && f.Then != IsOff:
		return fmt.Errorf("then %q", f.Then)
	case f.Users != "" && f.Users != UsersToo && f.Users != UsersOnly:
		return fmt.Errorf("users %q", f.Users)
	case f.Users != "" && (f.Switches() || f.Wish):
		return fmt.Errorf("a host cannot inject and revert it on its own")
	case f.Order != "" && (f.Order != Move && f.Order != MoveNow || f.Users != UsersOnly || !f.Guest):
		return fmt.Errorf("order %q", f.Order)
	case !slices.Contains([]string{"", StoragePowerCut, StorageEIO, StorageThinFull}, f.Storage):
		return fmt.Errorf("unknown storage fault %q", f.Storage)
	case lasting != (f.Power || f.Storage != "" || f.Then == IsOff || f.Undo != ""):
		return fmt.Errorf("a fault must have a way to end if and only if it has a duration")
	case f.Power || f.Storage != "" || f.Order != "":
		return nil
	case f.Do == "" || f.Seen == "" && f.Then == "":
		return fmt.Errorf("do and seen are needed")
	}
	return nil
}

// Fits says that it may be done to hosts of a kind.
func (f Fault) Fits(kind string) bool { return len(f.Hosts) == 0 || slices.Contains(f.Hosts, kind) }

// Switches says that somebody has to give a host its power back.
func (f Fault) Switches() bool { return f.Power || f.Then == IsOff }

// Lasting is a random time.
func (f Fault) Lasting(random *rand.Rand) time.Duration {
	if f.Lasts[1] == 0 {
		return 0
	}
	from, to := float64(f.Lasts[0]), float64(f.Lasts[1])
	return time.Duration(from * math.Pow(to/from, random.Float64())).Round(time.Millisecond)
}
