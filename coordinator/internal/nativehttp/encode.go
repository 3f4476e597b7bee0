package nativehttp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// jsonCodec is protobuf's JSON mapping with two changes: a bytes field may hold inline JSON, and errors name the field's path.
type jsonCodec struct{}

func (jsonCodec) Name() string { return "json" }

func (jsonCodec) Marshal(value any) ([]byte, error) {
	message, ok := value.(proto.Message)
	if !ok {
		return nil, fmt.Errorf("%T is not a protobuf message", value)
	}
	standard, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(message)
	if err != nil {
		return nil, err
	}
	var object map[string]any
	if err := json.Unmarshal(standard, &object); err != nil {
		return nil, err
	}
	inlineBytes(message.ProtoReflect(), object)
	return json.Marshal(object)
}

// inlineBytes replaces the base64 form of every bytes field that holds a JSON object or array.
func inlineBytes(message protoreflect.Message, object map[string]any) {
	for field, value := range message.Range {
		name := string(field.Name())
		switch {
		case field.IsMap():
		case field.IsList() && field.Message() != nil:
			for i, item := range object[name].([]any) {
				inlineBytes(value.List().Get(i).Message(), item.(map[string]any))
			}
		case field.Message() != nil:
			inlineBytes(value.Message(), object[name].(map[string]any))
		case field.Kind() == protoreflect.BytesKind && isContainer(value.Bytes()):
			object[name] = json.RawMessage(value.Bytes())
		}
	}
}

func isContainer(raw []byte) bool {
	trimmed := bytes.TrimSpace(raw)
	return json.Valid(raw) && utf8.Valid(raw) && (trimmed[0] == '{' || trimmed[0] == '[')
}
