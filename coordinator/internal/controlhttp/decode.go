package controlhttp

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

func badRequest(field, format string, args ...any) error {
	return &control.Error{Code: control.Invalid, Field: field, Err: fmt.Errorf(format, args...)}
}

// decode reads a request over its defaults. Unknown fields are errors, so a misspelled dry_run cannot start a change.
func decode(r *http.Request, into any) error {
	if r.Method == http.MethodGet {
		return decodeQuery(r.URL.Query(), reflect.ValueOf(into).Elem())
	}
	if r.URL.RawQuery != "" {
		return badRequest("", "this route takes a JSON body and no query parameters")
	}
	body, err := io.ReadAll(r.Body)
	switch {
	case err != nil:
		return badRequest("", "the body could not be read, or is larger than %d bytes: %w", bodyBytesMax, err)
	case !utf8.Valid(body):
		return badRequest("", "the body is not UTF-8")
	case len(body) == 0:
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	err = dec.Decode(into)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return badRequest(wrong.Field[strings.LastIndex(wrong.Field, ".")+1:], "expected %s, got %s", wrong.Type.Kind(), wrong.Value)
	}
	if err != nil {
		if name, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
			return badRequest(strings.Trim(name, `"`), "this route has no such field")
		}
		return badRequest("", "the body is not a JSON object: %w", err)
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return badRequest("", "the body has data after its JSON object")
	}
	return nil
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// decodeQuery sets a struct's string and bool fields by their JSON names.
func decodeQuery(query url.Values, into reflect.Value) error {
	fields := reflect.VisibleFields(into.Type())
	for name, values := range query {
		i := slices.IndexFunc(fields, func(f reflect.StructField) bool { return jsonName(f) == name })
		switch {
		case i < 0 || name == "":
			return badRequest(name, "this route has no such parameter")
		case len(values) > 1:
			return badRequest(name, "give this parameter once")
		case fields[i].Type.Kind() == reflect.String:
			into.FieldByIndex(fields[i].Index).SetString(values[0])
		default:
			value, err := strconv.ParseBool(values[0])
			if err != nil {
				return badRequest(name, "%q is not true or false", values[0])
			}
			into.FieldByIndex(fields[i].Index).SetBool(value)
		}
	}
	return nil
}
