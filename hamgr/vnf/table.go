package vnf

import (
	"fmt"
	"iter"
	"unsafe"
)

// Table is a replicated map. Declare it as a field of the function's state. Keys and values must be plain data:
// numbers, strings, byte slices, netip.Addr, and arrays and structs of these. They are copied on every access, so no
// reference into the table outlives a turn. Strings and byte slices are limited to 1 MiB.
type Table[K comparable, V any] struct {
	id            byte
	name          string
	key           layout
	value         layout
	flat          bool // entries contain no strings, slices or addresses
	writable      bool // values contain byte slices, which readers could modify
	entries       map[K]entry[V]
	deleted       uint64 // the latest log record that deleted an entry
	changed       uint64 // the latest log record that changed the table
	indirectBytes int    // the total length of the strings and byte slices
}

type entry[V any] struct {
	value  V
	record uint64 // the log record that wrote the value
}

// table is the interface of all Table types.
type table interface {
	apply(op byte, change []byte, record uint64) (rest []byte, err error)
	init(id int, name string) error
	schema() schema
	copyTo(emit func(changes []byte) error) error
	reset()
	adopt(other table)
	describe(op byte, change []byte) string
	size() (entries, bytes int)
}

// schema identifies a table and its types. A backup accepts a table only if it knows its schema.
type schema struct{ Name, Key, Value string }

func (t *Table[K, V]) init(id int, name string) (err error) {
	t.id, t.name, t.entries = byte(id), name, map[K]entry[V]{}
	if t.key, err = layoutOf[K](); err != nil {
		return fmt.Errorf("the keys of table %s have %w", name, err)
	}
	if t.value, err = layoutOf[V](); err != nil {
		return fmt.Errorf("the values of table %s have %w", name, err)
	}
	t.flat = !t.key.has(text) && !t.value.has(text)
	t.writable = t.value.has(byteSlice)
	return nil
}

func (t *Table[K, V]) schema() schema { return schema{t.name, t.key.types, t.value.types} }

// Get returns an entry and whether it exists. The turn's output is held until the backup has that entry.
func (t *Table[K, V]) Get(turn Turn, k K) (V, bool) {
	s := turn.current()
	e, ok := t.entries[k]
	if ok {
		s.needs = max(s.needs, e.record)
	} else {
		s.needs = max(s.needs, t.deleted)
	}
	if t.writable {
		t.value.unshare(unsafe.Pointer(&e.value))
	}
	return e.value, ok
}

// Put adds or replaces an entry.
func (t *Table[K, V]) Put(turn Turn, k K, v V) {
	s := turn.current()
	at := len(s.changes)
	s.changes = t.appendPut(s.changes, &k, &v)
	s.ends = append(s.ends, len(s.changes))
	if !t.flat { // store copies: the caller's slices may change, or may pin a large buffer
		rest, _ := t.key.read(s.changes[at+2:], unsafe.Pointer(&k)) // Both were just encoded, so they are valid.
		_, _ = t.value.read(rest, unsafe.Pointer(&v))
	}
	t.put(k, v, s.record)
}

// Delete removes an entry, if there is one.
func (t *Table[K, V]) Delete(turn Turn, k K) {
	s := turn.current()
	if _, ok := t.entries[k]; !ok {
		s.needs = max(s.needs, t.deleted)
		return
	}
	t.delete(k, s.record)
	s.changes = t.key.write(append(s.changes, t.id, opDelete), unsafe.Pointer(&k))
	s.ends = append(s.ends, len(s.changes))
}

// All iterates over the entries. The turn may change the table meanwhile. The order is random, so a handler in Replay
// mode must not depend on it.
func (t *Table[K, V]) All(turn Turn) iter.Seq2[K, V] {
	s := turn.current()
	s.needs = max(s.needs, t.changed)
	return func(yield func(K, V) bool) {
		for k, e := range t.entries {
			turn.current()
			if t.writable {
				t.value.unshare(unsafe.Pointer(&e.value))
			}
			if !yield(k, e.value) {
				return
			}
		}
	}
}

// Len returns the number of entries.
func (t *Table[K, V]) Len(turn Turn) int {
	s := turn.current()
	s.needs = max(s.needs, t.changed)
	return len(t.entries)
}

func (t *Table[K, V]) put(k K, v V, record uint64) {
	if !t.flat {
		t.indirectBytes += t.indirectSize(k, v)
		if old, ok := t.entries[k]; ok {
			t.indirectBytes -= t.indirectSize(k, old.value)
		}
	}
	t.entries[k] = entry[V]{v, record}
	t.changed = record
}

func (t *Table[K, V]) delete(k K, record uint64) {
	if old, ok := t.entries[k]; ok && !t.flat {
		t.indirectBytes -= t.indirectSize(k, old.value)
	}
	delete(t.entries, k)
	t.deleted, t.changed = record, record
}

func (t *Table[K, V]) indirectSize(k K, v V) int {
	return t.key.size(unsafe.Pointer(&k)) + t.value.size(unsafe.Pointer(&v))
}

func (t *Table[K, V]) reset() {
	t.entries, t.indirectBytes, t.deleted, t.changed = map[K]entry[V]{}, 0, 0, 0
}

func (t *Table[K, V]) adopt(other table) { t.entries = other.(*Table[K, V]).entries }

// size returns the number of entries and an estimate of their memory.
func (t *Table[K, V]) size() (entries, bytes int) {
	var k K
	var e entry[V]
	n := len(t.entries)
	return n, n*int(unsafe.Sizeof(k)+unsafe.Sizeof(e)) + t.indirectBytes
}
