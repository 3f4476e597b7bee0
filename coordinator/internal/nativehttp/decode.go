package nativehttp

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

func (jsonCodec) Unmarshal(body []byte, value any) error {
	message, ok := value.(proto.Message)
	switch {
	case !ok:
		return fmt.Errorf("%T is not a protobuf message", value)
	case len(body) == 0:
		return nil
	case !utf8.Valid(body):
		return errors.New("body: not UTF-8")
	}
	var raw json.RawMessage
	if err := json.Unmarshal(body, &raw); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return fmt.Errorf("body: invalid JSON at byte %d: %w", syntax.Offset, err)
		}
		return fmt.Errorf("body: %w", err)
	}
	return decodeMessage("", raw, message.ProtoReflect())
}

// decodeMessage reads valid JSON. Unknown fields are errors, so that a misspelled idempotency key cannot pay twice.
func decodeMessage(path string, raw json.RawMessage, into protoreflect.Message) error {
	decoder := json.NewDecoder(bytes.NewReader(raw))
	if open, err := decoder.Token(); err != nil || open != json.Delim('{') {
		return fmt.Errorf("%s: expected an object", cmp.Or(path, "body"))
	}
	fields, seen := into.Descriptor().Fields(), map[protoreflect.FieldDescriptor]bool{}
	for decoder.More() {
		key, err := decoder.Token()
		if err != nil {
			return err
		}
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return err
		}
		name := fmt.Sprint(key)
		at := strings.TrimPrefix(fmt.Sprintf("%s.%.64s", path, name), ".")
		field := cmp.Or(fields.ByName(protoreflect.Name(name)), fields.ByJSONName(name))
		inline := name == inlinePayload || name == "payloadJson"
		if inline {
			field = fields.ByName("payload")
		}
		if field == nil {
			return fmt.Errorf("%s: unknown field; expected one of %s", at, names(fields.Len(), fields.Get))
		}
		if seen[field] {
			return fmt.Errorf("%s: duplicate field", at)
		}
		seen[field] = true
		decode := decodeField
		if inline {
			decode = decodeInline
		}
		if err := decode(at, value, into, field); err != nil {
			return err
		}
	}
	return nil
}

func decodeField(path string, raw json.RawMessage, into protoreflect.Message, field protoreflect.FieldDescriptor) error {
	switch {
	case string(raw) == "null":
		return nil
	case field.IsList() && field.Message() != nil:
		var items []json.RawMessage
		if json.Unmarshal(raw, &items) != nil {
			return fmt.Errorf("%s: expected an array of objects", path)
		}
		for i, item := range items {
			if err := decodeMessage(fmt.Sprintf("%s[%d]", path, i), item, into.Mutable(field).List().AppendMutable().Message()); err != nil {
				return err
			}
		}
		return nil
	case field.Message() != nil && !field.IsMap():
		return decodeMessage(path, raw, into.Mutable(field).Message())
	case field.Kind() == protoreflect.BytesKind && raw[0] != '"':
		return decodeInline(path, raw, into, field)
	}
	single := into.New().Interface()
	if protojson.Unmarshal(fmt.Appendf(nil, `{"%s":%s}`, field.Name(), raw), single) != nil {
		return fmt.Errorf("%s: expected %s", path, expectation(field))
	}
	proto.Merge(into.Interface(), single)
	return nil
}

// inlinePayload is a second name for the field payload, under which a string is JSON instead of base64.
const inlinePayload = "payload_json"

// decodeInline stores JSON without its whitespace in a bytes field.
func decodeInline(path string, raw json.RawMessage, into protoreflect.Message, field protoreflect.FieldDescriptor) error {
	var compact bytes.Buffer
	if err := json.Compact(&compact, raw); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	into.Set(field, protoreflect.ValueOfBytes(compact.Bytes()))
	return nil
}

// expectation describes the JSON that a scalar, list or map field accepts.
func expectation(field protoreflect.FieldDescriptor) string {
	text := "an integer in the range of " + field.Kind().String()
	switch field.Kind() {
	case protoreflect.MessageKind:
		return "an object with unique keys, each value " + expectation(field.MapValue())
	case protoreflect.StringKind:
		text = "a string"
	case protoreflect.BoolKind:
		text = "true or false"
	case protoreflect.BytesKind:
		text = "inline JSON without quotes, or a base64 string"
	case protoreflect.EnumKind:
		text = "one of " + names(field.Enum().Values().Len(), field.Enum().Values().Get)
	}
	if field.IsList() {
		return "an array, each item " + text
	}
	return text
}

func names[D protoreflect.Descriptor](count int, get func(int) D) string {
	list := make([]string, count)
	for i := range list {
		list[i] = string(get(i).Name())
	}
	return "[" + strings.Join(list, ", ") + "]"
}
