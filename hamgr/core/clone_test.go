package core

import (
	"reflect"
	"testing"
)

// fill gives every map and slice that v contains one element.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		fill(element)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), element)
	}
}

// sharedMemory returns the paths of the maps and slices that two filled values have in common.
func sharedMemory(path string, a, b reflect.Value) (paths []string) {
	switch kind := a.Kind(); {
	case kind == reflect.Struct:
		for i := range a.NumField() {
			paths = append(paths, sharedMemory(path+"."+a.Type().Field(i).Name, a.Field(i), b.Field(i))...)
		}
	case kind != reflect.Slice && kind != reflect.Map:
	case a.Pointer() == b.Pointer():
		return []string{path}
	case kind == reflect.Slice:
		return sharedMemory(path+"[]", a.Index(0), b.Index(0))
	default:
		key := a.MapKeys()[0]
		return sharedMemory(path+"[]", a.MapIndex(key), b.MapIndex(key))
	}
	return paths
}

func TestCloneCopiesEveryField(t *testing.T) {
	var s State
	fill(reflect.ValueOf(&s).Elem())
	if paths := sharedMemory("State", reflect.ValueOf(s), reflect.ValueOf(s.Clone())); len(paths) > 0 {
		t.Errorf("the clone shares %v with the original", paths)
	}
}
