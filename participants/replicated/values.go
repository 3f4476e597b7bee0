package replicated

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"sync"
)

// values saves a batch from decoding the JSON that it has just encoded. It maps a text to a pointer to its decoded value.
// Taking a value removes it, so no two users ever share one.
type values map[string]any

// take returns the value of a text, which the caller may change.
func take[T any](cache values, text string) (*T, error) {
	if value, ok := cache[text].(*T); ok {
		delete(cache, text)
		return value, nil
	}
	value := new(T)
	return value, json.Unmarshal([]byte(text), value)
}

// give returns the text of a value, which the caller must no longer use.
func give[T any](cache values, value *T) (string, error) {
	text, err := encode(*value)
	if err == nil && cache != nil && isPlain(reflect.TypeFor[T]()) {
		cache[text] = value
	}
	return text, err
}

var plainTypes sync.Map // reflect.Type to bool

// isPlain reports whether decoding the JSON of a value gives an equivalent value. That is unknown for interfaces, custom
// encodings and fields that JSON omits.
func isPlain(t reflect.Type) bool {
	plain, known := plainTypes.Load(t)
	if !known {
		plain = hasOnlyPlainParts(t, map[reflect.Type]bool{})
		plainTypes.Store(t, plain)
	}
	return plain.(bool)
}

var customEncodings = []reflect.Type{reflect.TypeFor[json.Marshaler](), reflect.TypeFor[json.Unmarshaler](),
	reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextUnmarshaler]()}

func hasOnlyPlainParts(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return true
	}
	seen[t] = true
	if slices.ContainsFunc(customEncodings, reflect.PointerTo(t).Implements) {
		return false
	}
	switch t.Kind() {
	case reflect.Interface:
		return false
	case reflect.Map:
		return hasOnlyPlainParts(t.Key(), seen) && hasOnlyPlainParts(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return hasOnlyPlainParts(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			encoded := (field.IsExported() || field.Anonymous && field.Type.Kind() == reflect.Struct) && field.Tag.Get("json") != "-"
			if !encoded || !hasOnlyPlainParts(field.Type, seen) {
				return false
			}
		}
	}
	return true
}

// hasReferences reports whether two parts of a value can share memory, which decoding would separate.
func hasReferences(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface:
		return true
	case reflect.Array:
		return hasReferences(t.Elem())
	case reflect.Struct:
		for field := range t.Fields() {
			if hasReferences(field.Type) {
				return true
			}
		}
	}
	return false
}
