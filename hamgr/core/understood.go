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
	c.Trigger = Trigger{} // It must never prevent a failover, so WithTrigger removes it where necessary.
	level := levelOf(reflect.ValueOf(c))
	if c.Kind == AddUser && c.Node != nil {
		level = max(level, levelOfUser(c.Node.Name))
	}
	return s.understands(level)
}

// levelOfUser returns the level that a user's role requires. The first release would give a monitor full read access.
func levelOfUser(name string) int {
	if strings.HasPrefix(name, "monitor/") {
		return int(FeatureMonitorRole)
	}
	return 1
}

// understands returns an error if any node is, or may be, below the given level.
func (s State) understands(level int) error {
	if level <= 1 {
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

// mayRegister rejects a new node that would not understand the current state. A known node manages guests, so it may
// register with any version, and with fields that the others do not understand. The exception is a new witness, which
// older nodes would mistake for a host.
func (s State) mayRegister(n *Node) error {
	if n == nil {
		return nil
	}
	old, known := s.Nodes[n.Name]
	if n.Witness && !old.Witness {
		s.Nodes = with(s.Nodes, n.Name, *n)
		return s.understands(int(FeatureWitnesses))
	}
	if known || n.Level() >= Level() { // Needs is slow, and a node that waits for a leader asks many times a second.
		return nil
	}

	needs := s.Needs()
	if s.AutoManagers {
		needs = max(needs, int(FeatureAutoManagers))
	}
	if s.HasWitness() {
		needs = max(needs, int(FeatureWitnesses))
	}
	if len(s.Inherited) > 0 { // The log may contain assignments that skip their generations.
		needs = max(needs, int(FeatureInheritedDisks))
	}
	if n.Level() >= needs {
		return nil
	}
	return OlderHosts(n.Name)
}

// Needs returns the level that the current protections, scale groups and users require. It considers only what
// operators have requested, not the progress that the cluster has recorded since.
func (s State) Needs() int {
	level := 1
	for _, p := range s.Protections {
		p = p.withoutProgress()
		p.DisksSince, p.Origins, p.Home = 0, nil, ""
		p.HugePages, p.Pools, p.LeftShared = HugePages{}, nil, false
		level = max(level, levelOf(reflect.ValueOf(p)))
	}
	for _, g := range s.ScaleGroups {
		level = max(level, levelOf(reflect.ValueOf(g)))
	}
	for name, certificate := range s.Certificates {
		if certificate != "" {
			level = max(level, levelOfUser(name))
		}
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
