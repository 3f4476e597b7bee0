package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// httpDocuments lists the files of each OpenAPI document. A release may lack some of them.
var httpDocuments = map[string][]string{
	"native":   {"coordinator/internal/nativehttp/openapi.json"},
	"control":  {"coordinator/internal/controlhttp/openapi.json"},
	"sidecar":  {"participants/internal/sidecar/openapi.json"},
	"balance":  {"participants/payment/openapi.json", "participants/internal/payments/balance/openapi-paths.json"},
	"merchant": {"participants/internal/payments/openapi/merchant.yaml", "participants/internal/payments/openapi/components.yaml"},
	"operator": {"participants/internal/payments/openapi/operator.yaml", "participants/internal/payments/openapi/components.yaml"},
}

type node = map[string]any

// httpDocument has an OpenAPI document's paths, and its components by their references.
type httpDocument struct{ paths, components node }

// httpAPI lists the routes of a checkout's OpenAPI documents, with their parameters and JSON fields.
func httpAPI(_ context.Context, repo string) ([]string, error) {
	var declarations []string
	for name, files := range httpDocuments {
		document := httpDocument{node{}, node{}}
		for _, file := range files {
			if err := document.add(filepath.Join(repo, file)); err != nil {
				return nil, fmt.Errorf("read %s: %w", file, err)
			}
		}
		for _, declaration := range document.declarations() {
			declarations = append(declarations, name+": "+declaration)
		}
	}
	slices.Sort(declarations)
	return slices.Compact(declarations), nil
}

// add reads a whole document, or a file with only paths or only components.
func (d httpDocument) add(file string) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var top node
	if err := yaml.Unmarshal(text, &top); err != nil {
		return err
	}
	components := top
	if isWhole := top["openapi"] != nil; isWhole {
		maps.Copy(d.paths, child(top, "paths"))
		components = child(top, "components")
	}
	for key := range components {
		if strings.HasPrefix(key, "/") {
			d.paths[key] = components[key]
			continue
		}
		for name, component := range child(components, key) {
			d.components["#/components/"+key+"/"+name] = component
		}
	}
	return nil
}

func (d httpDocument) declarations() (all []string) {
	for path := range d.paths {
		item := child(d.paths, path)
		for _, method := range []string{"get", "put", "post", "patch", "delete"} {
			operation := child(item, method)
			if operation == nil {
				continue
			}
			route := strings.ToUpper(method) + " " + path
			all = append(all, route)
			for _, parameter := range slices.Concat(children(item, "parameters"), children(operation, "parameters")) {
				parameter = d.resolve(parameter)
				all = append(all, fmt.Sprintf("%s, %s parameter %s", route, parameter["in"], parameter["name"]))
			}
			all = append(all, d.bodyFields(route+", request ", child(operation, "requestBody"))...)
			responses := child(operation, "responses")
			for status := range responses {
				all = append(all, d.bodyFields(route+", response "+status+" ", child(responses, status))...)
			}
		}
	}
	return all
}

func (d httpDocument) bodyFields(prefix string, body node) (all []string) {
	content := child(d.resolve(body), "content")
	for mediaType := range content {
		all = append(all, d.fields(prefix, child(child(content, mediaType), "schema"), nil)...)
	}
	return all
}

// fields lists a schema's fields at every depth, with their types. enclosing has the references that have led to it.
func (d httpDocument) fields(name string, schema node, enclosing []string) (all []string) {
	if reference, isReference := schema["$ref"].(string); isReference {
		if slices.Contains(enclosing, reference) {
			return nil
		}
		return d.fields(name, d.resolve(schema), append(slices.Clone(enclosing), reference))
	}
	if schema == nil {
		return nil
	}
	if kind, hasOneType := schema["type"].(string); hasOneType {
		all = append(all, name+" of type "+kind)
	}
	properties := child(schema, "properties")
	for property := range properties {
		all = append(all, name+"."+property)
		all = append(all, d.fields(name+"."+property, child(properties, property), enclosing)...)
	}
	all = append(all, d.fields(name+"[]", child(schema, "items"), enclosing)...)
	all = append(all, d.fields(name+".*", child(schema, "additionalProperties"), enclosing)...)
	for _, part := range slices.Concat(children(schema, "allOf"), children(schema, "oneOf"), children(schema, "anyOf")) {
		all = append(all, d.fields(name, part, enclosing)...)
	}
	return all
}

// resolve returns the component that n refers to, or n itself.
func (d httpDocument) resolve(n node) node {
	if reference, isReference := n["$ref"].(string); isReference {
		return child(d.components, reference)
	}
	return n
}

// child returns the object under a key, or nil.
func child(n node, key string) node {
	switch value := n[key].(type) {
	case node:
		return value
	case map[any]any: // YAML reads an unquoted status as a number.
		converted := node{}
		for name, element := range value {
			converted[fmt.Sprint(name)] = element
		}
		return converted
	}
	return nil
}

// children returns the objects of the list under a key.
func children(n node, key string) (all []node) {
	list, _ := n[key].([]any)
	for _, element := range list {
		if object, isObject := element.(node); isObject {
			all = append(all, object)
		}
	}
	return all
}
