// Package openapi has the OpenAPI documents of the signed API and of the operator's routes. The balance API has its own.
package openapi

import (
	"bytes"
	"embed"
	"encoding/json"
	"fmt"
	"sync"

	"gopkg.in/yaml.v3"
)

//go:embed *.yaml
var files embed.FS

var (
	// Merchant describes the signed API.
	Merchant = sync.OnceValues(func() (json.RawMessage, error) { return document("merchant.yaml") })
	// Operator describes the operator's routes, such as the settings, the lists and day end.
	Operator = sync.OnceValues(func() (json.RawMessage, error) { return document("operator.yaml") })
)

// document returns a file as JSON, with the shared components that it refers to.
func document(name string) (json.RawMessage, error) {
	var own map[string]any
	var shared map[string]map[string]any
	for file, into := range map[string]any{name: &own, "components.yaml": &shared} {
		text, err := files.ReadFile(file)
		if err == nil {
			err = yaml.Unmarshal(text, into)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", file, err)
		}
	}
	components, _ := own["components"].(map[string]any)
	for {
		text, err := json.Marshal(own)
		if err != nil || !addReferenced(components, shared, text) {
			return text, err
		}
	}
}

// addReferenced moves the shared components that a text refers to, and reports whether there were any.
func addReferenced(components map[string]any, shared map[string]map[string]any, text []byte) (added bool) {
	for kind, all := range shared {
		own, _ := components[kind].(map[string]any)
		if own == nil {
			own = map[string]any{}
			components[kind] = own
		}
		for name, component := range all {
			if bytes.Contains(text, fmt.Appendf(nil, `"#/components/%s/%s"`, kind, name)) {
				own[name], added = component, true
				delete(all, name)
			}
		}
	}
	return added
}
