package vnf

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"unsafe"
)

// maxText is how long a string or byte slice in a table can be.
const maxText = 1 << 20

var errShort = errors.New("a record of the log ends in the middle of a change")

// layout says where a value has its data. The bytes between its fields are undefined and do not travel.
type layout struct {
	types string // the type, without the names of types: it is the same on both hosts, or entries have to be converted
	parts []part
}

type part struct {
	kind     partKind
	at, size uintptr
}

type partKind byte

const (
	plain   partKind = iota
	boolean          // another byte than 0 and 1 would not be a bool
	text             // this and the next ones have data elsewhere
	address
	octets // and this one can be written to
)

var addressType = reflect.TypeFor[netip.Addr]()

func layoutOf[T any]() (l layout, err error) {
	l.types, err = l.add(reflect.TypeFor[T](), 0)
	return l, err
}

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
		p.kind = octets
	case k == reflect.Bool:
		p.kind = boolean
	case k > reflect.Bool && k <= reflect.Complex128 && k != reflect.Uintptr:
		if n := len(l.parts); n > 0 && l.parts[n-1].kind == plain && l.parts[n-1].at+l.parts[n-1].size == at {
			l.parts[n-1].size += p.size
			return k.String(), nil
		}
	default:
		return "", fmt.Errorf("a %v, which is not plain data; use numbers, strings, []byte, netip.Addr, and arrays and structs of these", t)
	}
	l.parts = append(l.parts, p)
	return cmp.Or(types, t.Kind().String()), nil
}

// has says whether a part is of this kind, or one after it.
func (l *layout) has(kind partKind) bool {
	return slices.ContainsFunc(l.parts, func(p part) bool { return p.kind >= kind })
}

func (l *layout) write(to []byte, value unsafe.Pointer) []byte {
	for _, p := range l.parts {
		at := unsafe.Add(value, p.at)
		switch p.kind {
		case text:
			s := *(*string)(at)
			to = append(appendLength(to, len(s)), s...)
		case octets:
			b := *(*[]byte)(at)
			to = append(appendLength(to, len(b)), b...)
		case address:
			b, _ := (*netip.Addr)(at).MarshalBinary() // it has no error
			to = append(appendLength(to, len(b)), b...)
		default:
			to = append(to, unsafe.Slice((*byte)(at), p.size)...)
		}
	}
	return to
}

func appendLength(to []byte, n int) []byte {
	if n > maxText {
		panic(fmt.Sprintf("vnf: a string or byte slice of %d bytes is too long for a table; the limit is %d", n, maxText))
	}
	return binary.AppendUvarint(to, uint64(n))
}

// read makes a value that shares nothing with from.
func (l *layout) read(from []byte, value unsafe.Pointer) (rest []byte, err error) {
	for _, p := range l.parts {
		at, size := unsafe.Add(value, p.at), uint64(p.size)
		if p.kind >= text {
			n := 0
			if size, n = binary.Uvarint(from); n <= 0 {
				return nil, errShort
			}
			from = from[n:]
		}
		if size > uint64(len(from)) {
			return nil, errShort
		}
		data := from[:size]
		from = from[size:]
		switch p.kind {
		case plain:
			copy(unsafe.Slice((*byte)(at), p.size), data)
		case boolean:
			*(*bool)(at) = data[0] != 0
		case text:
			*(*string)(at) = string(data)
		case octets:
			*(*[]byte)(at) = bytes.Clone(data)
		case address:
			if err := (*netip.Addr)(at).UnmarshalBinary(data); err != nil {
				return nil, err
			}
		}
	}
	return from, nil
}

// unshare copies the byte slices of a value, which its user may write to.
func (l *layout) unshare(value unsafe.Pointer) {
	for _, p := range l.parts {
		if p.kind == octets {
			b := (*[]byte)(unsafe.Add(value, p.at))
			*b = bytes.Clone(*b)
		}
	}
}

// size is what a value needs besides itself.
func (l *layout) size(value unsafe.Pointer) (n int) {
	for _, p := range l.parts {
		switch at := unsafe.Add(value, p.at); p.kind {
		case text:
			n += len(*(*string)(at))
		case octets:
			n += len(*(*[]byte)(at))
		}
	}
	return n
}
