package core

import (
	"fmt"
	"reflect"
)

const (
	// maxEntries limits each list and map in a command. Every node decides nothing while it applies a command, and the
	// state keeps most of what a command contains.
	maxEntries = 4096
	// maxWitnessText limits the total length of the texts in a witness's registration.
	maxWitnessText = 16 << 10
)

// CheckSize returns an error if a command is too large to be proposed. Apply accepts any size, because the log may
// contain entries of earlier versions.
func (c Command) CheckSize() error {
	if entries := mostEntries(reflect.ValueOf(c)); entries > maxEntries {
		return fmt.Errorf("%w: %s has a list of %d entries, and the limit is %d", ErrBadCommand, c.Kind, entries,
			maxEntries)
	}
	if c.registersWitness() && len(fmt.Sprint(*c.Node)) > maxWitnessText {
		return fmt.Errorf("%w: the registration of a witness is limited to %d bytes", ErrBadCommand, maxWitnessText)
	}
	return nil
}

func (c Command) registersWitness() bool {
	return c.Kind == RegisterNode && c.Node != nil && c.Node.Witness
}

// mostEntries returns the length of the longest list or map in v. It uses reflection so that new fields are covered.
func mostEntries(v reflect.Value) (most int) {
	switch v.Kind() {
	case reflect.Pointer:
		return mostEntries(v.Elem())
	case reflect.Slice, reflect.Map:
		most = v.Len()
		for _, entry := range v.Seq2() {
			most = max(most, mostEntries(entry))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				most = max(most, mostEntries(v.Field(i)))
			}
		}
	}
	return most
}
