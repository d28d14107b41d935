package guestfile

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Difference is an option whose value changes. An empty value stands for the default.
type Difference struct {
	Key  string `json:"key"`
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// changesFrom returns the differences between a current protection policy and these options.
func (o Options) changesFrom(p core.Protection) []Difference {
	current := optionsOf(p)
	if p.Pinned != "" && o.Backup == p.Primary { // the two hosts have swapped roles in a failover
		current.Backup = o.Backup
	}
	// The status of a guest without shared disks does not show the choice.
	current.CopyShared, current.Overlay = o.CopyShared && (p.CopyShared || p.Shared == ""), o.Overlay && !p.CopyShared
	if p.MaxPause != 0 && o.Epoch == 0 { // the default epoch comes from the hosts' configuration, so any value matches
		current.Epoch = 0
	} else if o.Epoch != 0 {
		current.Epoch = p.Epoch
	}
	return differences(current.withoutDefaults(p.Epoch), o.withoutDefaults(p.Epoch))
}

// differences compares two sets of options field by field, and names each field by its YAML key.
func differences(from, to Options) (list []Difference) {
	before, after := reflect.ValueOf(from), reflect.ValueOf(to)
	for i := range before.NumField() {
		key, _, _ := strings.Cut(before.Type().Field(i).Tag.Get("yaml"), ",")
		if d := (Difference{key, formatOption(before.Field(i)), formatOption(after.Field(i))}); d.From != d.To {
			list = append(list, d)
		}
	}
	return list
}

// formatOption formats a field of Options for comparison and display. The order of names does not matter.
func formatOption(v reflect.Value) string {
	if names, ok := v.Interface().(Names); ok {
		return strings.Join(slices.Sorted(slices.Values(names)), ", ")
	}
	if v.IsZero() {
		return ""
	}
	return fmt.Sprint(reflect.Indirect(v).Interface())
}
