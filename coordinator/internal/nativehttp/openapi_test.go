package nativehttp

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
)

var update = flag.Bool("update", false, "rewrite openapi.json")

type object = map[string]any

var declaration = regexp.MustCompile(`^(?:(message|enum|service) (\w+)|rpc (\w+)|.*?(\w+) = \d+;)[^/]*(?:// (.*))?`)

// protoComments returns the comments of the .proto files by "Type" and "Type.member". Generated Go descriptors omit them.
func protoComments(t *testing.T) map[string]string {
	comments := map[string]string{}
	for _, file := range []string{"lockstep.proto", "accounts.proto"} {
		source, err := os.ReadFile("../../api/apipb/" + file)
		if err != nil {
			t.Fatal(err)
		}
		var scope, leading string
		for line := range strings.Lines(string(source)) {
			line = strings.TrimSpace(line)
			if text, ok := strings.CutPrefix(line, "// "); ok {
				leading += text + " "
				continue
			}
			if m := declaration.FindStringSubmatch(line); m != nil {
				name := scope + "." + m[3] + m[4]
				if m[1] != "" {
					scope, name = m[2], m[2]
				}
				comments[name] = strings.TrimSpace(leading + m[5])
			}
			leading = ""
		}
	}
	return comments
}

type generator struct {
	comments map[string]string
	schemas  object
}

func (g generator) message(m protoreflect.MessageDescriptor) object {
	name, properties := string(m.Name()), object{}
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		schema := g.field(field)
		if field.IsList() {
			schema = object{"type": "array", "items": schema}
		}
		if text := g.comments[name+"."+string(field.Name())]; text != "" && schema["$ref"] == nil {
			schema["description"] = text
		}
		properties[string(field.Name())] = schema
	}
	if properties["payload"] != nil {
		properties[inlinePayload] = object{"description": "Instead of payload: any JSON value, including a string."}
	}
	g.schemas[name] = object{"type": "object", "properties": properties, "additionalProperties": false}
	return reference(name)
}

func (g generator) field(f protoreflect.FieldDescriptor) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		if f.IsMap() {
			return object{"type": "object", "additionalProperties": g.field(f.MapValue())}
		}
		return g.message(f.Message())
	case protoreflect.EnumKind:
		var values []string
		name := string(f.Enum().Name())
		text := g.comments[name]
		for i := range f.Enum().Values().Len() {
			value := string(f.Enum().Values().Get(i).Name())
			if values = append(values, value); g.comments[name+"."+value] != "" {
				text += "\n- " + value + ": " + g.comments[name+"."+value]
			}
		}
		g.schemas[name] = object{"type": "string", "enum": values, "description": text}
		return reference(name)
	case protoreflect.BytesKind:
		return reference("Payload")
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.Uint32Kind:
		return object{"type": "integer", "minimum": 0, "maximum": uint32(1<<32 - 1)}
	case protoreflect.Int64Kind:
		return object{"oneOf": []object{{"type": "integer", "format": "int64"}, {"type": "string", "pattern": "^-?[0-9]+$"}}}
	case protoreflect.StringKind:
		return object{"type": "string"}
	}
	panic("no schema for " + f.FullName())
}

func reference(name string) object { return object{"$ref": "#/components/schemas/" + name} }

func (g generator) operation(m protoreflect.MethodDescriptor) object {
	mediaType, text := "application/json", g.comments[string(m.Parent().Name()+"."+m.Name())]
	if m.IsStreamingServer() {
		mediaType, text = "application/connect+json", text+" Messages use Connect's streaming envelope."
	}
	operation := object{
		"operationId": m.Name(), "description": text,
		"requestBody": object{"required": true, "content": object{mediaType: object{"schema": g.message(m.Input())}}},
		"responses": object{
			"200":     object{"description": "Success. An aborted transaction is also a success: check its phase.", "content": object{mediaType: object{"schema": g.message(m.Output())}}},
			"default": object{"description": "An error. After 429, 503 or 504, repeat the same request.", "content": object{"application/json": object{"schema": reference("Error")}}},
		},
	}
	if m.Input().Fields().ByName("idempotency_key") != nil && !m.IsStreamingServer() {
		operation["parameters"] = []object{{"name": "Idempotency-Key", "in": "header", "description": "Sets idempotency_key.",
			"schema": object{"type": "string", "minLength": 1, "maxLength": 256}}}
	}
	return operation
}

func TestOpenAPIMatchesTheProtobufDefinition(t *testing.T) {
	g := generator{comments: protoComments(t), schemas: object{
		"Payload": object{"description": "Inline JSON. A string is base64, for other content."},
		"Error": object{"type": "object", "required": []string{"code", "message"},
			"properties": object{"code": object{"type": "string"}, "message": object{"type": "string"}}},
	}}
	handler, paths := New(apipb.UnimplementedCoordinatorServer{}, apipb.UnimplementedAccountsServer{}, 1), object{}
	for _, message := range []protoreflect.ProtoMessage{&apipb.Transaction{}, &apipb.ReadRequest{}} {
		service := message.ProtoReflect().Descriptor().ParentFile().Services().Get(0)
		for i := range service.Methods().Len() {
			method := service.Methods().Get(i)
			path := "/" + string(service.FullName()) + "/" + string(method.Name())
			if paths[path] = (object{"post": g.operation(method)}); handler.methods[path] == nil {
				t.Errorf("%s is not served over HTTP", path)
			}
		}
	}
	want, err := json.MarshalIndent(object{
		"openapi": "3.0.3", "paths": paths, "security": []object{{"token": []string{}}, {}},
		"info":       object{"title": "Lockstep native API", "version": "1", "description": "Times are Unix milliseconds. Responses encode 64-bit integers as strings."},
		"components": object{"schemas": g.schemas, "securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}}},
	}, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	want = append(want, '\n')
	document, err := openapi3.NewLoader().LoadFromData(want)
	if err == nil {
		err = document.Validate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	if *update {
		if err := os.WriteFile("openapi.json", want, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !bytes.Equal(want, openAPI) {
		t.Error("openapi.json is out of date; run go test ./coordinator/internal/nativehttp -update")
	}
}
