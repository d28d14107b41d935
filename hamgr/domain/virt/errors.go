package virt

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"libvirt.org/go/libvirt"
)

// The bindings print an error as "virError(Code=38, Domain=0, Message='...')". Every error that passes through one of
// this package's calls is reduced to libvirt's message, and still wraps the libvirt.Error with its code.

// plainError replaces the text of an error that contains libvirt's numeric codes.
type plainError struct {
	text  string
	cause error
}

func (e plainError) Error() string { return e.text }
func (e plainError) Unwrap() error { return e.cause }

// withoutCodes removes libvirt's numeric codes from the text of err. It returns any other error, and nil, unchanged.
func withoutCodes(err error) error {
	if err == nil {
		return nil
	}

	text := err.Error()
	for _, cause := range libvirtErrors(err) {
		message := cmp.Or(strings.TrimSpace(cause.Message), "libvirt failed without a message")
		text = strings.ReplaceAll(text, cause.Error(), message)
	}
	if text == err.Error() {
		return err
	}
	return plainError{text, err}
}

// libvirtErrors returns all errors of libvirt that err wraps. errors.As would find only the first.
func libvirtErrors(err error) (all []libvirt.Error) {
	switch err := err.(type) { //nolint:errorlint // This function does the unwrapping.
	case libvirt.Error:
		return []libvirt.Error{err}
	case interface{ Unwrap() error }:
		return libvirtErrors(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, joined := range err.Unwrap() {
			all = append(all, libvirtErrors(joined)...)
		}
	}
	return all
}

// describeBare puts op in front of an error that consists only of libvirt's message. Other errors already say what
// failed.
func describeBare(op string, err error) error {
	cause, ok := errors.AsType[libvirt.Error](err)
	if !ok || withoutCodes(err).Error() != withoutCodes(cause).Error() {
		return err
	}
	return fmt.Errorf("%s: %w", op, withoutCodes(err))
}

// HasCode reports whether err is a libvirt error with the given code.
func HasCode(err error, code libvirt.ErrorNumber) bool {
	cause, ok := errors.AsType[libvirt.Error](err)
	return ok && cause.Code == code
}
