package vnf

import (
	"errors"
	"fmt"
)

// Upgrade lets a backup accept a table from a master that runs another version of the program.
type Upgrade struct {
	table   string
	prepare func(tables) (schema, decoder, error)
}

type tables = []table

// Convert translates the entries of a table from the types OldK and OldV of another version. The old types must match
// that version's in structure and field names. The names of the types do not matter.
func Convert[OldK, K comparable, OldV, V any](table string, key func(OldK) K, value func(OldV) V) Upgrade {
	return Upgrade{table, func(all tables) (schema, decoder, error) {
		for _, t := range all {
			if to, ok := t.(*Table[K, V]); ok && to.name == table {
				return oldTableDecoder(table, func(op byte, k OldK, v OldV, record uint64) {
					if op == opDelete {
						to.delete(key(k), record)
					} else {
						to.put(key(k), value(v), record)
					}
				})
			}
		}
		return schema{}, nil, fmt.Errorf("no table %s has the types to which Convert converts", table)
	}}
}

// Forget discards the entries of a table that this version no longer needs.
func Forget[OldK comparable, OldV any](table string) Upgrade {
	return Upgrade{table, func(tables) (schema, decoder, error) {
		return oldTableDecoder(table, func(byte, OldK, OldV, uint64) {})
	}}
}

// oldTableDecoder returns the schema of another version's table, and a decoder that passes its changes to take.
func oldTableDecoder[K comparable, V any](
	table string, take func(op byte, k K, v V, record uint64),
) (schema, decoder, error) {
	key, err := layoutOf[K]()
	value, err2 := layoutOf[V]()
	return schema{table, key.types, value.types}, func(op byte, b []byte, record uint64) ([]byte, error) {
		k, v, rest, err := decode[K, V](&key, &value, op, b)
		if err == nil {
			take(op, k, v, record)
		}
		return rest, err
	}, errors.Join(err, err2)
}
