package yamlfile

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"

	"gopkg.in/yaml.v3"
)

// maxProblems is how many problems one error lists.
const maxProblems = 5

// standardTags are the tags whose meaning the decoder knows. It would ignore any other, such as !include or !vault.
var standardTags = []string{"!!null", "!!bool", "!!str", "!!int", "!!float", "!!timestamp", "!!seq", "!!map", "!!merge"}

// checker compares a document with the Go type that it is decoded into. It finds what the decoder would silently
// ignore or change, and rewrites values that are clear but that the decoder would refuse, such as a quoted number.
type checker struct{ problems []string }

func (c *checker) problemf(n *yaml.Node, format string, args ...any) {
	if len(c.problems) < maxProblems {
		c.problems = append(c.problems, fmt.Sprintf("line %d: ", n.Line)+fmt.Sprintf(format, args...))
	}
}

// wrapper is implemented by types that are decoded like another type.
type wrapper interface{ wrapped() reflect.Type }

func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// check checks the value n of the given key against the type t.
func (c *checker) check(n *yaml.Node, t reflect.Type, key string) {
	n = resolve(n)
	if len(c.problems) >= maxProblems || isNull(n) {
		return
	}
	if !slices.Contains(standardTags, n.ShortTag()) {
		c.problemf(n, "the YAML tag %.40s is not supported", n.Tag)
		return
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch target := reflect.New(t).Interface().(type) {
	case wrapper:
		c.check(n, target.wrapped(), key)
		return
	case encoding.TextUnmarshaler:
		c.expect(n, yaml.ScalarNode, key)
		return
	case yaml.Unmarshaler:
		if n.Kind == yaml.ScalarNode {
			return
		}
	}
	switch t.Kind() {
	case reflect.Interface:
	case reflect.Struct, reflect.Map:
		c.checkMapping(n, t, key)
	case reflect.Slice, reflect.Array:
		c.checkList(n, t.Elem(), key)
	default:
		c.checkScalar(n, t, key)
	}
}

var kindNames = map[yaml.Kind]string{
	yaml.ScalarNode: "a single value", yaml.SequenceNode: "a list", yaml.MappingNode: "keys with values",
}

func (c *checker) expect(n *yaml.Node, kind yaml.Kind, key string) bool {
	if n.Kind != kind {
		c.problemf(n, "%.80s must contain %s, not %s", key, kindNames[kind], kindNames[n.Kind])
	}
	return n.Kind == kind
}

func (c *checker) checkList(n *yaml.Node, element reflect.Type, key string) {
	if !c.expect(n, yaml.SequenceNode, key) {
		return
	}
	for _, item := range n.Content {
		if isNull(resolve(item)) {
			c.problemf(item, "%.80s contains an empty item; remove it, or put it in quotes", key)
		}
		c.check(item, element, key)
	}
}

func (c *checker) checkMapping(n *yaml.Node, t reflect.Type, outer string) {
	if !c.expect(n, yaml.MappingNode, outer) {
		return
	}
	if count := len(n.Content) / 2; count > MaxKeys {
		c.problemf(n, "%.80s has %d entries, and the limit is %d", outer, count, MaxKeys)
		return
	}

	fields := fieldsOf(t)
	seen := make(map[string]int, len(n.Content)/2)
	for i := 0; i+1 < len(n.Content); i += 2 {
		at, key, value := n.Content[i], resolve(n.Content[i]), n.Content[i+1]
		if key.Kind != yaml.ScalarNode {
			c.problemf(at, "a key must be a single value, not %s", kindNames[key.Kind])
			continue
		}
		if first, repeated := seen[key.Value]; repeated {
			c.problemf(at, "key %.80q is already defined in line %d; each key may appear only once", key.Value, first)
			return
		}
		seen[key.Value] = at.Line
		switch field, known := fields[key.Value]; {
		case key.ShortTag() == "!!merge":
			c.checkMerge(resolve(value), t, outer)
		case t.Kind() == reflect.Map:
			if isNull(key) {
				key.Tag = "!!str" // the decoder would drop the entry of a guest named null
			}
			c.check(value, t.Elem(), key.Value)
		case known:
			c.check(value, field, key.Value)
		default:
			c.problemf(at, "there is no key %.80s%s", key.Value, suggestion(key.Value, fields))
		}
	}
}

// checkMerge checks the value of the key <<, which is a mapping or a list of mappings.
func (c *checker) checkMerge(n *yaml.Node, t reflect.Type, outer string) {
	sources := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		sources = n.Content
	}
	for _, source := range sources {
		c.checkMapping(resolve(source), t, outer)
	}
}
