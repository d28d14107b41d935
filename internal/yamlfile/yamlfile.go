// Package yamlfile strictly decodes the configuration files of hamgr's programs. Its errors name the line and the
// problem.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/hamgr/hamgr/internal/safetext"
)

// Load decodes a file over the defaults in to, and then calls check to validate the result. An error is one line.
func Load(path string, to any, check func() error) error {
	text, err := ReadFile(path)
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	if err = Decode(text, to); err == nil {
		err = check()
	}
	if err != nil {
		return fmt.Errorf("configuration %s: %w", path, err)
	}
	return nil
}

// maxError limits the length of an error, which may quote the file.
const maxError = 1000

// Decode reads a text over the defaults in to. An empty text changes nothing. No part of the text is ignored: an
// unknown or repeated key, a second document and a value of the wrong kind are errors, and so is a text beyond the
// limits. An error is one line, and names the line of the text.
func Decode(text []byte, to any) error {
	root, err := parse(text)
	if err == nil && root != nil {
		var c checker
		c.check(root, reflect.TypeOf(to), "the file")
		if len(c.problems) > 0 {
			err = errors.New(strings.Join(c.problems, "; "))
		} else {
			err = root.Decode(to)
		}
	}
	if err == nil {
		return nil
	}
	if several, ok := errors.AsType[*yaml.TypeError](err); ok {
		err = errors.New(strings.Join(several.Errors, "; "))
	}
	return errors.New(safetext.Line(err.Error()+encodingHint(text), maxError))
}

// Line is a value together with its line number, so that later validation can point to the line.
type Line[T any] struct {
	Value  T
	Number int
}

// UnmarshalYAML implements yaml.Unmarshaler. It adds the line number to errors that lack one, such as those from
// parsing an address.
func (l *Line[T]) UnmarshalYAML(n *yaml.Node) error {
	l.Number = n.Line
	err := n.Decode(&l.Value)
	if _, hasLine := errors.AsType[*yaml.TypeError](err); err == nil || hasLine {
		return err
	}
	return l.Errorf("%w", err)
}

func (*Line[T]) wrapped() reflect.Type { return reflect.TypeFor[T]() }

// Errorf formats an error that starts with the line number.
func (l *Line[T]) Errorf(format string, args ...any) error {
	return fmt.Errorf("line %d: "+format, append([]any{l.Number}, args...)...)
}

// encodingHint returns a suffix for an error message if the text has a problem that is hard to see in an editor, such
// as a tab or a no-break space. The parser's own errors do not name these.
func encodingHint(text []byte) string {
	if bytes.HasPrefix(text, []byte{0xff, 0xfe}) || bytes.HasPrefix(text, []byte{0xfe, 0xff}) {
		return "" // UTF-16, to which the checks below do not apply
	}
	number := 0
	for line := range bytes.SplitSeq(text, []byte("\n")) {
		number++
		indent := line[:len(line)-len(bytes.TrimLeft(line, " \t"))]
		switch {
		case !utf8.Valid(line):
			return fmt.Sprintf("; line %d is not in UTF-8: save the file as UTF-8", number)
		case bytes.HasPrefix(line, []byte("```")):
			return fmt.Sprintf("; line %d is a Markdown code fence: remove it", number)
		case bytes.ContainsRune(line, '\u00a0'):
			return fmt.Sprintf("; line %d contains a no-break space: replace it with an ordinary space", number)
		case bytes.ContainsRune(indent, '\t') && len(indent) < len(line):
			return fmt.Sprintf("; line %d begins with a tab: indent it with spaces", number)
		}
	}
	return ""
}
