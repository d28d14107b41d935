package vnf

import (
	"fmt"
	"reflect"
	"slices"
)

// findTables initializes the tables in a struct and its nested structs. A table is named by its path of field names,
// without the names of embedded structs.
func (f *Function) findTables(v reflect.Value, prefix string) error {
	for i := range v.NumField() {
		field, name := v.Type().Field(i), prefix+v.Type().Field(i).Name
		// NewAt also gives access to unexported fields.
		t, ok := reflect.NewAt(field.Type, v.Field(i).Addr().UnsafePointer()).Interface().(table)
		var err error
		switch {
		case ok && slices.ContainsFunc(f.tables, func(t table) bool { return t.schema().Name == name }):
			err = fmt.Errorf("duplicate table name %s", name)
		case ok:
			err = t.init(len(f.tables), name)
			f.tables = append(f.tables, t)
		case field.Type.Kind() == reflect.Struct && field.Anonymous:
			err = f.findTables(v.Field(i), prefix)
		case field.Type.Kind() == reflect.Struct:
			err = f.findTables(v.Field(i), name+".")
		}
		if err != nil {
			return err
		}
	}
	return nil
}
