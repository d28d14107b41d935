package storageid

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
)

// State says what has become of an object.
type State int

const (
	// Unreachable means that nothing is known. The storage does not respond, returns errors or is not mounted.
	Unreachable State = iota
	// Present means that the name leads to the recorded object.
	Present
	// Changed means that the name leads to another object, or to another file system. The recorded object may still
	// exist elsewhere.
	Changed
	// Gone means that the storage that held the object has answered that it no longer exists.
	Gone
)

func (s State) String() string { return [...]string{"unreachable", "present", "changed", "gone"}[s] }

// Answer is the result of Resolve. Its zero value is Unreachable.
type Answer struct {
	State State
	Err   error // explains every state except Present, and names the object
}

// Lookup returns the ID of the object that has a name now. Its error matches fs.ErrNotExist only if the storage has
// answered that there is none.
type Lookup func(ctx context.Context, name string) (ID, error)

// Resolve finds out what has become of a file, a directory or a block device.
func Resolve(ctx context.Context, recorded ID) Answer {
	answer := ResolveWith(ctx, recorded, Identify)
	if answer.State == Gone && recorded.Mount == "" { // Its volume group may be inactive, or its file system unmounted.
		answer.State = Unreachable
	}
	return answer
}

// ResolveWith is Resolve for objects that need a lookup of their own, such as network disks and pools with a marker.
func ResolveWith(ctx context.Context, recorded ID, lookup Lookup) Answer {
	found, err := lookup(ctx, recorded.Name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Answer{Unreachable, err}
	}
	if err == nil && recorded.matches(found) {
		return Answer{State: Present}
	}

	// The object is not where it was. That means little unless its file system still is.
	if recorded.Mount != "" {
		if answer := resolveMount(ctx, recorded); answer.State != Present {
			return answer
		}
	}
	if err != nil {
		return Answer{Gone, err}
	}
	return Answer{Changed, fmt.Errorf("%s has been replaced", recorded.Name)}
}

// ErrUnmounted is the cause of an Unreachable object whose mount point is empty.
var ErrUnmounted = errors.New("not mounted")

// ErrOtherFileSystem is the cause of a Changed object whose mount point holds another file system.
var ErrOtherFileSystem = errors.New("another file system is mounted")

// resolveMount finds out what has become of the file system of an object.
func resolveMount(ctx context.Context, recorded ID) Answer {
	root, err := Identify(ctx, recorded.Mount)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && root.Mount != recorded.Mount:
		return Answer{Unreachable, fmt.Errorf("%s is on %s, which is %w", recorded.Name, recorded.Mount, ErrUnmounted)}
	case err != nil:
		return Answer{Unreachable, err}
	case !recorded.onFileSystemOf(root):
		cause := fmt.Errorf("%s was on %s, where %w now", recorded.Name, recorded.Mount, ErrOtherFileSystem)
		return Answer{Changed, cause}
	}

	// A file system that was mounted later, further down, can hide the object.
	above, err := nearestExisting(ctx, recorded.Name)
	if err != nil {
		return Answer{Unreachable, err}
	}
	if above.Mount != recorded.Mount {
		cause := fmt.Errorf("%s now leads to %s, where %w", recorded.Name, above.Mount, ErrOtherFileSystem)
		return Answer{Changed, cause}
	}
	return Answer{State: Present}
}

// nearestExisting identifies a path, or else the nearest directory above it that exists.
func nearestExisting(ctx context.Context, path string) (ID, error) {
	for {
		id, err := Identify(ctx, path)
		if !errors.Is(err, fs.ErrNotExist) || path == "/" {
			return id, err
		}
		path = filepath.Dir(path)
	}
}
