package core

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Understood returns an error that names the nodes which would not understand c. Such a command must not be proposed.
func (s State) Understood(c Command) error {
	if c.Kind == RegisterNode {
		return s.mayRegister(c.Node)
	}
	return s.understands(levelOf(reflect.ValueOf(c)))
}

// understands returns an error if any node is, or may be, below the given level.
func (s State) understands(level int) error {
	if level <= MinLevel {
		return nil
	}
	for _, name := range s.Voters() {
		if _, known := s.Nodes[name]; !known {
			return fmt.Errorf("%s has not registered yet, and may run an older hamgr: %w", name, ErrOlderHost)
		}
	}
	older := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Nodes)), func(name string) bool {
		return s.Nodes[name].Level() >= level
	})
	if len(older) == 0 {
		return nil
	}
	return OlderHosts(older...)
}

// OlderHosts returns an error that wraps ErrOlderHost and lists the hosts.
func OlderHosts(names ...string) error {
	if len(names) == 1 {
		return fmt.Errorf("%s runs an older hamgr: %w", names[0], ErrOlderHost)
	}
	last := len(names) - 1
	return fmt.Errorf("%s and %s run an older hamgr: %w", strings.Join(names[:last], ", "), names[last], ErrOlderHost)
}

// TooOld returns the error for a host whose daemon is below MinLevel. It wraps ErrOlderHost.
func TooOld(host string) error {
	return fmt.Errorf("%s runs a hamgr that is too old for a host-by-host upgrade to this version: %w, and every "+
		"other host, to commit %s, or stop hamgr on all hosts and upgrade them at once", host, ErrOlderHost, MinRelease)
}

// mayRegister rejects a daemon below MinLevel, and a new node that would not understand the current state. A known node
// manages guests, so it may go back as far as MinLevel.
func (s State) mayRegister(n *Node) error {
	if n == nil {
		return nil
	}
	if n.Level() < MinLevel {
		return TooOld(n.Name)
	}
	_, known := s.Nodes[n.Name]
	// Needs is slow, and a node that waits for a leader asks many times a second.
	if known || n.Level() >= Level() || n.Level() >= s.Needs() {
		return nil
	}
	return OlderHosts(n.Name)
}

// Needs returns the level that the current protections and scale groups require, and at least MinLevel. It considers
// only what operators have requested, not the progress that the cluster has recorded since.
func (s State) Needs() int {
	level := MinLevel
	for _, p := range s.Protections {
		p.Origins = nil // Hosts report them.
		level = max(level, levelOf(reflect.ValueOf(p.withoutProgress())))
	}
	for _, g := range s.ScaleGroups {
		level = max(level, levelOf(reflect.ValueOf(g)))
	}
	return level
}

// levelOf returns the highest level that any part of v requires. It ignores zero fields, which have no effect.
func levelOf(v reflect.Value) (level int) {
	switch v.Kind() {
	case reflect.String:
		if t := v.Type().Name(); t != "string" {
			return Since[t+"="+v.String()]
		}
	case reflect.Pointer:
		return levelOf(v.Elem())
	case reflect.Slice, reflect.Map:
		for _, x := range v.Seq2() {
			level = max(level, levelOf(x))
		}
	case reflect.Struct:
		for _, f := range reflect.VisibleFields(v.Type()) {
			if !f.IsExported() || f.Anonymous {
				continue
			}
			if x := v.FieldByIndex(f.Index); !x.IsZero() {
				level = max(level, Since[fieldName(v.Type(), f)], levelOf(x))
			}
		}
	}
	return level
}

// fieldName returns a field's key in Since. As in JSON, the fields of an embedded struct belong to the outer type.
func fieldName(t reflect.Type, f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return t.Name() + "." + name
}
