package core

import (
	"maps"
	"slices"
)

// Kinds returns the kinds of commands that Apply understands, sorted by name.
func Kinds() []Kind {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(commands)), func(k Kind) bool { return k == Ask })
}
