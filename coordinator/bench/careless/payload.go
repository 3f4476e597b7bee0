package careless

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
)

// This file reads and changes the nested fields of a JSON payload.

func decode(text []byte) (payload map[string]any, err error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&payload)
	return payload, err
}

func valueAt(value any, path []string) any {
	for _, name := range path {
		object, _ := value.(map[string]any)
		value = object[name]
	}
	return value
}

// with returns a copy of object that has value at path.
func with(object map[string]any, path []string, value any) map[string]any {
	changed := map[string]any{}
	maps.Copy(changed, object)
	if len(path) > 1 {
		inner, _ := object[path[0]].(map[string]any)
		value = with(inner, path[1:], value)
	}
	changed[path[0]] = value
	return changed
}

func differingPaths(a, b any) (paths [][]string) {
	object, isObject := a.(map[string]any)
	if !isObject && !reflect.DeepEqual(a, b) {
		return [][]string{nil}
	}
	for name, value := range object {
		for _, path := range differingPaths(value, valueAt(b, []string{name})) {
			paths = append(paths, append([]string{name}, path...))
		}
	}
	return paths
}
