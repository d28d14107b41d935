package yamlfile

import (
	"cmp"
	"maps"
	"reflect"
	"strings"
	"sync"
)

// fieldsOf returns the types of a struct's fields by their keys, and nothing for any other type.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	if t.Kind() != reflect.Struct {
		return nil
	}
	if cached, ok := fieldCache.Load(t); ok {
		return cached.(map[string]reflect.Type)
	}
	fields := map[string]reflect.Type{}
	for f := range t.Fields() {
		key, options, _ := strings.Cut(f.Tag.Get("yaml"), ",")
		switch {
		case strings.Contains(options, "inline"):
			maps.Copy(fields, fieldsOf(f.Type))
		case f.IsExported() && key != "-":
			fields[cmp.Or(key, strings.ToLower(f.Name))] = f.Type
		}
	}
	fieldCache.Store(t, fields)
	return fields
}

// fieldCache holds the results of fieldsOf by type.
var fieldCache sync.Map
