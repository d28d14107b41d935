package main

import (
	"errors"
	"fmt"
	"go/types"
	"reflect"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
)

// setting is a key of hamgr.yaml. A key within the items of a list has a path such as alarms[].url.
type setting struct{ path, kind, standard, meaning string }

// settings returns the keys of hamgr.yaml with their defaults and the comments on their fields.
func (l *list) settings() ([]setting, error) {
	defaults := config.Default()
	defaults.Node = "" // It is the name of this machine.
	all := l.settingsOf("", l.pkg("hamgr/config").Scope().Lookup("Config").Type(), reflect.ValueOf(defaults))
	var errs []error
	for _, s := range all {
		if s.meaning == "" {
			errs = append(errs, fmt.Errorf("configuration key %s: add a comment to its field", s.path))
		}
	}
	return all, errors.Join(errs...)
}

// settingsOf lists the keys of a struct. Inlined structs contain the deprecated keys, and are left out.
func (l *list) settingsOf(prefix string, t types.Type, defaults reflect.Value) (all []setting) {
	fields := t.Underlying().(*types.Struct)
	for i := range fields.NumFields() {
		field := fields.Field(i)
		name, _, _ := strings.Cut(reflect.StructTag(fields.Tag(i)).Get("yaml"), ",")
		if name == "" || name == "-" {
			continue
		}
		value := defaults.FieldByName(field.Name())
		s := setting{path: prefix + name, kind: yamlKind(value.Type()), meaning: l.comment(field.Pos())}
		switch {
		case value.Kind() == reflect.Struct:
			all = append(all, s)
			all = append(all, l.settingsOf(s.path+".", field.Type(), value)...)
		case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Struct:
			item := field.Type().Underlying().(*types.Slice).Elem()
			all = append(all, s)
			all = append(all, l.settingsOf(s.path+"[].", item, reflect.Zero(value.Type().Elem()))...)
		default:
			if !value.IsZero() || value.Kind() == reflect.Bool {
				s.standard = fmt.Sprint(value.Interface())
			}
			all = append(all, s)
		}
	}
	return all
}

func yamlKind(t reflect.Type) string {
	if t == reflect.TypeFor[time.Duration]() {
		return "duration"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return yamlKind(t.Elem())
	case reflect.String:
		return "string"
	case reflect.Bool:
		return "boolean"
	case reflect.Struct:
		return "section"
	case reflect.Slice:
		return "list of " + yamlKind(t.Elem()) + "s"
	case reflect.Map:
		return "map of " + yamlKind(t.Elem()) + "s"
	case reflect.Float32, reflect.Float64:
		return "number"
	default:
		return "integer"
	}
}

// appliedBy returns what a change to the setting needs.
func (s setting) appliedBy() string {
	section, _, _ := strings.Cut(s.path, ".")
	if config.Reloadable(strings.TrimSuffix(section, "[]")) {
		return "reload"
	}
	return "restart"
}
