package controlhttp

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

var update = flag.Bool("update", false, "rewrite the OpenAPI document and the console's types")

// schemas derives JSON schemas from Go types, as encoding/json treats them.
type schemas struct {
	named openapi3.Schemas
	// typescript has the same definitions, with which the console is type-checked.
	typescript map[string]string
}

func capitalized(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

func schemaName(t reflect.Type) string {
	pkg := path.Base(t.PkgPath())
	if strings.Contains(t.PkgPath(), "/reconcile/internal/") { // These types are published as aliases.
		pkg = "reconcile"
	}
	if pkg == "control" || pkg == "controlhttp" {
		pkg = "api"
	}
	return capitalized(pkg) + capitalized(t.Name())
}

// of returns a type's schema and its TypeScript name.
func (s *schemas) of(t reflect.Type) (*openapi3.SchemaRef, string) {
	if t == reflect.TypeFor[json.RawMessage]() || t.Kind() == reflect.Interface {
		return openapi3.NewSchema().WithNullable().NewRef(), "unknown"
	}
	switch t.Kind() {
	case reflect.Pointer:
		return s.of(t.Elem())
	case reflect.String:
		return openapi3.NewStringSchema().NewRef(), "string"
	case reflect.Bool:
		return openapi3.NewBoolSchema().NewRef(), "boolean"
	case reflect.Float64:
		return openapi3.NewFloat64Schema().NewRef(), "number"
	case reflect.Slice, reflect.Array:
		if t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8 {
			return openapi3.NewBytesSchema().WithNullable().NewRef(), "string | null"
		}
		item, name := s.of(t.Elem())
		return (&openapi3.Schema{Type: &openapi3.Types{"array"}, Items: item, Nullable: true}).NewRef(), "Array<" + name + "> | null"
	case reflect.Map:
		item, name := s.of(t.Elem())
		return (&openapi3.Schema{Type: &openapi3.Types{"object"}, AdditionalProperties: openapi3.AdditionalProperties{Schema: item}, Nullable: true}).NewRef(), "Record<string, " + name + "> | null"
	case reflect.Struct:
		name := schemaName(t)
		if s.named[name] == nil {
			s.define(name, t)
		}
		return openapi3.NewSchemaRef("#/components/schemas/"+name, nil), name
	}
	return openapi3.NewIntegerSchema().NewRef(), "number"
}

func jsonFields(t reflect.Type) (fields []reflect.StructField) {
	for _, f := range reflect.VisibleFields(t) {
		if f.IsExported() && !f.Anonymous && jsonName(f) != "-" {
			fields = append(fields, f)
		}
	}
	return fields
}

func required(f reflect.StructField) bool { return !strings.Contains(f.Tag.Get("json"), ",omit") }

func (s *schemas) define(name string, t reflect.Type) {
	object := openapi3.NewObjectSchema()
	s.named[name] = object.NewRef()
	definition := "interface " + name + " {\n"
	for _, f := range jsonFields(t) {
		field, mark := cmp.Or(jsonName(f), f.Name), "?"
		schema, typescript := s.of(f.Type)
		if object.WithPropertyRef(field, schema); required(f) {
			object.Required, mark = append(object.Required, field), ""
		}
		definition += fmt.Sprintf("  %s%s: %s;\n", field, mark, typescript)
	}
	s.typescript[name] = definition + "}\n"
}

func generate() (document *openapi3.T, typescript string) {
	s := &schemas{openapi3.Schemas{}, map[string]string{}}
	document = &openapi3.T{
		OpenAPI: "3.0.3", Paths: openapi3.NewPaths(), Security: openapi3.SecurityRequirements{{"token": {}}},
		Info: &openapi3.Info{Title: "Lockstep control API", Version: "1",
			Description: "Served on a coordinator's admin address. Send a Lockstep token or an OIDC ID token, or use a client certificate. Responses may gain fields."},
		Components: &openapi3.Components{Schemas: s.named, SecuritySchemes: openapi3.SecuritySchemes{
			"token": {Value: openapi3.NewSecurityScheme().WithType("http").WithScheme("bearer")}}},
	}
	problem, _ := s.of(reflect.TypeFor[Problem]())
	for _, r := range routes() {
		op := &openapi3.Operation{Summary: r.summary, Description: "Requires the role " + r.role.String() + ".", Extensions: map[string]any{"x-role": r.role.String()}}
		if strings.Contains(r.path, "{id}") {
			op.AddParameter(openapi3.NewPathParameter("id").WithSchema(openapi3.NewStringSchema()))
		}
		switch request := reflect.TypeOf(r.request); {
		case r.method == http.MethodGet:
			for _, f := range jsonFields(request) {
				schema, _ := s.of(f.Type)
				op.AddParameter(openapi3.NewQueryParameter(jsonName(f)).WithSchema(schema.Value).WithRequired(required(f)))
			}
		case request.NumField() > 0:
			schema, _ := s.of(request)
			op.RequestBody = &openapi3.RequestBodyRef{Value: openapi3.NewRequestBody().WithJSONSchemaRef(schema)}
		}
		status := http.StatusOK
		if r.accepted {
			status = http.StatusAccepted
		}
		response, _ := s.of(reflect.TypeOf(r.response))
		op.Responses = openapi3.NewResponses(
			openapi3.WithName(strconv.Itoa(status), openapi3.NewResponse().WithDescription(http.StatusText(status)).WithJSONSchemaRef(response)),
			openapi3.WithName("default", openapi3.NewResponse().WithDescription("An error with a stable code").WithJSONSchemaRef(problem)))
		document.AddOperation(r.path, r.method, op)
	}
	typescript = "// Generated from the control API's routes by go generate. Do not edit.\n"
	for _, name := range slices.Sorted(maps.Keys(s.typescript)) {
		typescript += "\n" + s.typescript[name]
	}
	return document, typescript
}

func TestTheOpenAPIDocumentIsCurrent(t *testing.T) {
	document, typescript := generate()
	encoded, err := json.MarshalIndent(document, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	for file, want := range map[string]string{"openapi.json": string(encoded) + "\n", "../console/api.d.ts": typescript} {
		if *update {
			if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s is out of date (%v); run go generate ./coordinator/internal/controlhttp", file, err)
		}
	}
	loaded, err := openapi3.NewLoader().LoadFromData(encoded)
	if err == nil {
		err = loaded.Validate(t.Context())
	}
	if err != nil {
		t.Error(err)
	}
}
