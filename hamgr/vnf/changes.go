package vnf

import (
	"fmt"
	"unsafe"
)

// Operations. A change is encoded as the table's ID, the operation, the key and, for opPut, the value.
const (
	opPut byte = iota
	opDelete
)

// decoder applies the change at the start of a buffer, whose table ID and operation have already been consumed.
type decoder func(op byte, change []byte, record uint64) (rest []byte, err error)

func (t *Table[K, V]) appendPut(to []byte, k *K, v *V) []byte {
	return t.value.write(t.key.write(append(to, t.id, opPut), unsafe.Pointer(k)), unsafe.Pointer(v))
}

func (t *Table[K, V]) apply(op byte, b []byte, record uint64) ([]byte, error) {
	k, v, rest, err := decode[K, V](&t.key, &t.value, op, b)
	switch {
	case err != nil:
		return nil, fmt.Errorf("table %s: %w", t.name, err)
	case op == opDelete:
		t.delete(k, record)
	default:
		t.put(k, v, record)
	}
	return rest, nil
}

func decode[K, V any](key, value *layout, op byte, b []byte) (k K, v V, rest []byte, err error) {
	if op > opDelete {
		return k, v, nil, fmt.Errorf("unknown change type %d", op)
	}
	if rest, err = key.read(b, unsafe.Pointer(&k)); err == nil && op == opPut {
		rest, err = value.read(rest, unsafe.Pointer(&v))
	}
	return k, v, rest, err
}

// copyChunk is the size in bytes at which copyTo emits the changes that it has collected.
const copyChunk = 16 << 10

// copyTo passes all entries to emit, in chunks. emit may let other turns run. That is safe, because they log their own
// changes, and a Go map may be modified during iteration.
func (t *Table[K, V]) copyTo(emit func(changes []byte) error) error {
	var buf []byte
	for k, e := range t.entries {
		buf = t.appendPut(buf, &k, &e.value)
		if len(buf) >= copyChunk {
			if err := emit(buf); err != nil {
				return err
			}
			buf = buf[:0]
		}
	}
	return emit(buf)
}

func (t *Table[K, V]) describe(op byte, change []byte) string {
	k, v, _, err := decode[K, V](&t.key, &t.value, op, change)
	switch {
	case err != nil:
		return err.Error()
	case op == opDelete:
		return fmt.Sprintf("table %s, key %v: deleted", t.name, k)
	}
	return fmt.Sprintf("table %s, key %v: %v", t.name, k, v)
}
