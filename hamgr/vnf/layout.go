package vnf

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"unsafe"
)

// layout describes where a Go value keeps its data, so that it can be encoded without reflection. Padding between
// fields is not encoded.
type layout struct {
	// types describes the type's structure, without type names. If it differs between the primary and its backup
	// host, the entries must be converted.
	types string
	parts []part
}

// part is a field of a value, or a run of adjacent numeric fields.
type part struct {
	kind     partKind
	at, size uintptr
}

type partKind byte

// The kinds of parts. Their order matters: all kinds >= text point to other memory.
const (
	plain     partKind = iota // numbers, which are copied as they are
	boolean                   // normalized when decoded, because only 0 and 1 are valid
	text                      // a string
	address                   // a netip.Addr
	byteSlice                 // the only kind whose memory a caller can modify
)

var addressType = reflect.TypeFor[netip.Addr]()

func layoutOf[T any]() (l layout, err error) {
	l.types, err = l.add(reflect.TypeFor[T](), 0)
	return l, err
}

// add appends the parts of a value of type t at the offset at, and returns the description of the type.
func (l *layout) add(t reflect.Type, at uintptr) (types string, err error) {
	p := part{at: at, size: t.Size()}
	switch k := t.Kind(); {
	case t == addressType:
		p.kind, types = address, "address"
	case k == reflect.Struct:
		for i := range t.NumField() {
			field, err := l.add(t.Field(i).Type, at+t.Field(i).Offset)
			if err != nil {
				return "", err
			}
			types += t.Field(i).Name + " " + field + "; "
		}
		return "{" + types + "}", nil
	case k == reflect.Array:
		for i := range t.Len() {
			if types, err = l.add(t.Elem(), at+uintptr(i)*t.Elem().Size()); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("[%d]%s", t.Len(), types), nil
	case k == reflect.String:
		p.kind = text
	case k == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		p.kind = byteSlice
	case k == reflect.Bool:
		p.kind = boolean
	case k > reflect.Bool && k <= reflect.Complex128 && k != reflect.Uintptr:
		// A number is merged with the previous part if that is numeric and adjacent.
		if n := len(l.parts); n > 0 && l.parts[n-1].kind == plain && l.parts[n-1].at+l.parts[n-1].size == at {
			l.parts[n-1].size += p.size
			return k.String(), nil
		}
	default:
		return "", fmt.Errorf("a %v, which is not plain data; use numbers, strings, []byte, netip.Addr, "+
			"and arrays and structs of these", t)
	}
	l.parts = append(l.parts, p)
	return cmp.Or(types, t.Kind().String()), nil
}

// has reports whether any part has a kind >= the given one. So has(text) finds all parts that point to other memory.
func (l *layout) has(kind partKind) bool {
	return slices.ContainsFunc(l.parts, func(p part) bool { return p.kind >= kind })
}

// unshare replaces a value's byte slices with copies, which the caller may modify.
func (l *layout) unshare(value unsafe.Pointer) {
	for _, p := range l.parts {
		if p.kind == byteSlice {
			b := (*[]byte)(unsafe.Add(value, p.at))
			*b = bytes.Clone(*b)
		}
	}
}

// size returns the total length of a value's strings and byte slices.
func (l *layout) size(value unsafe.Pointer) (n int) {
	for _, p := range l.parts {
		switch at := unsafe.Add(value, p.at); p.kind {
		case text:
			n += len(*(*string)(at))
		case byteSlice:
			n += len(*(*[]byte)(at))
		}
	}
	return n
}
