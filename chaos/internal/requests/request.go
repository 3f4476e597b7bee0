// Package requests reads the application requests that a topology file lists, and generates their payloads.
package requests

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"
)

// Request is one kind of Execute that an application sends.
type Request struct {
	Name string `yaml:"name" json:"name"`
	// Weight is its share among the requests that can be sent. nil means 1.
	Weight *Count `yaml:"weight" json:"weight,omitempty"`
	// After names a request. This one follows a commit of it that no other request has followed, and has its values.
	After    string           `yaml:"after" json:"after,omitempty"`
	Values   map[string]Value `yaml:"values" json:"values,omitempty"`
	Branches []Branch         `yaml:"branches" json:"branches"`
}

// Branch is one branch of a Request.
type Branch struct {
	Name string `yaml:"name" json:"name"`
	// Participant is the name of the participant that it calls.
	Participant string `yaml:"participant" json:"participant,omitempty"`
	// Try, Confirm and Cancel are all empty for the default paths.
	Try     string   `yaml:"try" json:"try,omitempty"`
	Confirm string   `yaml:"confirm" json:"confirm,omitempty"`
	Cancel  string   `yaml:"cancel" json:"cancel,omitempty"`
	Payload Template `yaml:"payload" json:"payload"`
	// Account is empty if the payload's account field names the account.
	Account Template `yaml:"account" json:"account,omitempty"`
}

// Paths returns the branch's own paths, or else /NAME/try, /NAME/confirm and /NAME/cancel.
func (b *Branch) Paths() (try, confirm, cancel string) {
	if b.Try+b.Confirm+b.Cancel != "" {
		return b.Try, b.Confirm, b.Cancel
	}
	return "/" + b.Name + "/try", "/" + b.Name + "/confirm", "/" + b.Name + "/cancel"
}

// Count is an integer in the file. The YAML library would truncate a fraction.
type Count int

// UnmarshalYAML implements yaml.Unmarshaler.
func (c *Count) UnmarshalYAML(node *yaml.Node) error {
	if node.ShortTag() != "!!int" {
		return fmt.Errorf("line %d: %q must be an integer without quotes", node.Line, node.Value)
	}
	return node.Decode((*int)(c))
}

// Template is a text with placeholders such as {amount}.
type Template string

// UnmarshalYAML explains the error for a text without quotes, which YAML reads as a mapping.
func (t *Template) UnmarshalYAML(node *yaml.Node) error {
	if node.Kind != yaml.ScalarNode {
		return fmt.Errorf(`line %d: a payload or account must be a text in quotes, as in '{"card":"{card}"}'`, node.Line)
	}
	*t = Template(node.Value)
	return nil
}

// placeholder also matches misspelled names, which must be errors instead of literal text.
var placeholder = regexp.MustCompile(`\{\s*[A-Za-z_][\w.-]*\s*\}`)

func (t Template) names() (names []string) {
	for _, match := range placeholder.FindAllString(string(t), -1) {
		names = append(names, nameIn(match))
	}
	return names
}

func nameIn(placeholder string) string { return strings.Trim(placeholder, "{} \t\r\n") }

func (t Template) fill(values map[string]datum) string {
	return placeholder.ReplaceAllStringFunc(string(t), func(match string) string { return values[nameIn(match)].text })
}

// checkJSON checks only a template that starts like a JSON object, because a participant may use another encoding.
func (t Template) checkJSON(filled string) error {
	isJSON := strings.HasPrefix(placeholder.ReplaceAllString(strings.TrimSpace(string(t)), "_"), "{")
	if err := json.Unmarshal([]byte(filled), new(any)); isJSON && err != nil {
		return fmt.Errorf("%s is not valid JSON: %w", filled, err)
	}
	return nil
}

func (b *Branch) check(known scope) error {
	if b.Payload == "" {
		return errors.New("payload is required")
	}
	for _, name := range (b.Payload + b.Account).names() {
		if _, isKnown := known[name]; !isKnown {
			return fmt.Errorf("{%s} is not among the request's values, which are: %s", name, cmp.Or(known.String(), "none"))
		}
	}
	return nil
}
