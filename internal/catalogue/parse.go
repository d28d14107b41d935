package catalogue

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"gopkg.in/yaml.v3"
)

// Parse reads and validates a catalogue. It returns one fault for each set of variables of each entry.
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
			one, err := f.expand(vars)
			if err != nil {
				return nil, fmt.Errorf("catalogue: %s: %w", one.Name, err)
			}
			if err := one.check(); err != nil {
				return nil, fmt.Errorf("catalogue: %s: %w", one.Name, err)
			}
			out = append(out, one)
		}
	}

	return out, nil
}

// expand returns the fault for one set of variables, which it also substitutes in the name, description and limits.
func (f Fault) expand(vars map[string]string) (_ Fault, err error) {
	f.Vars, f.Each, f.Limit = vars, nil, maps.Clone(f.Limit)
	for k, v := range vars {
		f.Name = strings.ReplaceAll(f.Name, "{"+k+"}", v)
		f.What = strings.ReplaceAll(f.What, "{"+k+"}", v)
		for role, limit := range f.Limit {
			f.Limit[role] = strings.ReplaceAll(limit, "{"+k+"}", v)
		}
	}
	if lasts := vars["lasts"]; lasts != "" {
		f.Lasts[0], err = time.ParseDuration(lasts)
		f.Lasts[1] = f.Lasts[0]
	}
	if e := vars["ends"]; e != "" {
		f.Ends = append(slices.Clone(f.Ends), e)
	}
	f.Part = cmp.Or(vars["part"], f.Part)
	f.Users = cmp.Or(vars["users"], f.Users)
	return f, err
}

var storageFaults = []string{
	"", StoragePowerCut, StorageEIO, StorageThinFull, StorageStall, StorageRepaired, StorageReplaced,
}

func (f Fault) check() error {
	lasting := f.Lasts[1] > 0
	unknownRole := func(r Role) bool { return !slices.Contains([]Role{Primary, Backup, Other, Each}, r) }
	unknownEnd := func(e string) bool { return e != EndsGuest && e != EndsReplica && e != EndsMemory }
	switch {
	case f.What == "" || strings.Contains(f.Name+f.What, "{"):
		return fmt.Errorf("its description is incomplete: %q", f.What)
	case len(f.On) == 0 || slices.ContainsFunc(f.On, unknownRole):
		return fmt.Errorf("on %v", f.On)
	case slices.ContainsFunc(f.Ends, unknownEnd):
		return fmt.Errorf("ends %v", f.Ends)
	case f.Lasts[0] > f.Lasts[1] || lasting && f.Lasts[0] <= 0:
		return fmt.Errorf("lasts %v", f.Lasts)
	case f.Then != "" && f.Then != Reboots && f.Then != IsOff:
		return fmt.Errorf("then %q", f.Then)
	case f.Users != "" && f.Users != UsersToo && f.Users != UsersOnly:
		return fmt.Errorf("users %q", f.Users)
	case f.Users != "" && (f.NeedsPowerOn() || f.Wish):
		return fmt.Errorf("a host cannot inject and revert it on its own")
	case f.Order != "" && (f.Order != Move && f.Order != MoveNow || f.Users != UsersOnly || !f.Guest):
		return fmt.Errorf("order %q", f.Order)
	case !slices.Contains(storageFaults, f.Storage):
		return fmt.Errorf("unknown storage fault %q", f.Storage)
	case !slices.Contains([]string{"", PortDown, PortSilent, PortFlapping, PortsAllDown}, f.Port):
		return fmt.Errorf("unknown port fault %q", f.Port)
	case !slices.Contains([]string{"", PartDisks, PartState, PartNetwork}, f.Part):
		return fmt.Errorf("unknown part %q", f.Part)
	case f.Leave > 0 && (f.Part == "" || !f.External()):
		return fmt.Errorf("leave needs a part that fails from outside the host")
	case lasting != (f.External() || f.Then == IsOff || f.Undo != ""):
		return fmt.Errorf("a fault must have a way to end if and only if it has a duration")
	case f.External() || f.Order != "":
		return nil
	case f.Do == "" || f.Seen == "" && f.Then == "":
		return fmt.Errorf("do and seen are needed")
	}
	return nil
}
