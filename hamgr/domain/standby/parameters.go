package standby

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"
)

// ioTuneParameters converts an <iotune> or a <throttlegroup>, which may be nil. All limits are always set, because only
// an explicit zero removes one.
func ioTuneParameters(limits *etree.Element) *libvirt.DomainBlockIoTuneParameters {
	p := &libvirt.DomainBlockIoTuneParameters{
		TotalBytesSecSet: true, ReadBytesSecSet: true, WriteBytesSecSet: true,
		TotalIopsSecSet: true, ReadIopsSecSet: true, WriteIopsSecSet: true, SizeIopsSecSet: true,
		// libvirt takes the limits for reads and writes to be zero if only the total one is set.
		TotalBytesSecMaxSet: true, TotalBytesSecMaxLengthSet: true, TotalIopsSecMaxSet: true, TotalIopsSecMaxLengthSet: true,
	}
	for _, e := range limits.NotNil().ChildElements() {
		setField(p, e.Tag, e.Text())
	}
	return p
}

// setParameter calls one of libvirt's setters with a single parameter.
func setParameter[P any](set func(*P, libvirt.DomainModificationImpact) error, name, value string) error {
	p := new(P)
	if !setField(p, name, value) {
		return fmt.Errorf("libvirt cannot set %s to %q in a running guest", name, value)
	}
	return set(p, live)
}

// setField sets a field in one of libvirt's parameter structs, and reports whether the field exists and the value fits
// it. The name total_bytes_sec, for example, sets TotalBytesSec and TotalBytesSecSet.
func setField(parameters any, name, value string) bool {
	name = strings.ReplaceAll(name, "_", "")
	field := func(name string) reflect.Value {
		matches := func(f string) bool { return strings.EqualFold(f, name) }
		return reflect.ValueOf(parameters).Elem().FieldByNameFunc(matches)
	}
	f, isSet := field(name), field(name+"Set")
	if !isSet.IsValid() {
		return false
	}
	switch f.Kind() {
	case reflect.String:
		f.SetString(value)
	case reflect.Bool:
		f.SetBool(value == "yes")
	default:
		if _, err := fmt.Sscan(value, f.Addr().Interface()); err != nil {
			return false
		}
	}
	isSet.SetBool(true)
	return true
}
