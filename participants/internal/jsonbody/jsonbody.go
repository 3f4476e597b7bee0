// Package jsonbody refuses request bodies that encoding/json would silently change.
package jsonbody

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"
)

// NewDecoder reads a body, whose size the caller must limit, and returns a decoder for it.
// Decode fails if the body is not UTF-8, has an unpaired surrogate, or repeats a field in any letter case.
// encoding/json would turn the first two into U+FFFD, merging different ids, and would keep the last of two fields.
func NewDecoder(body io.Reader) *json.Decoder {
	raw, err := io.ReadAll(body)
	if err == nil {
		err = check(raw)
	}
	if err != nil {
		return json.NewDecoder(failing{err})
	}
	return json.NewDecoder(bytes.NewReader(raw))
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

// escapes matches a surrogate pair, a lone surrogate (captured), or any other escape.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|(\\ud[89a-f][0-9a-f]{2})|\\.`)

func check(raw []byte) error {
	if !utf8.Valid(raw) {
		return errors.New("the body's encoding is not UTF-8")
	}
	escaped := raw[len(raw):]
	if i := bytes.IndexByte(raw, '\\'); i >= 0 {
		escaped = raw[i:]
	}
	for _, match := range escapes.FindAllSubmatch(escaped, -1) {
		if match[1] != nil {
			return fmt.Errorf("the body has the unpaired surrogate %s, which has no UTF-8 encoding", match[1])
		}
	}
	var first json.RawMessage // decoding it also bounds the nesting depth
	if err := json.NewDecoder(bytes.NewReader(raw)).Decode(&first); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(first))
	d.UseNumber()
	return uniqueFields(d)
}

// uniqueFields consumes one value.
func uniqueFields(d *json.Decoder) error {
	open, err := d.Token()
	if _, nested := open.(json.Delim); err != nil || !nested {
		return err
	}
	seen := map[string]bool{}
	for d.More() {
		if open == json.Delim('{') {
			name, err := d.Token()
			if err != nil {
				return err
			}
			folded := strings.ToLower(strings.ToUpper(fmt.Sprint(name)))
			if seen[folded] {
				return fmt.Errorf("the field %.100q appears twice", name)
			}
			seen[folded] = true
		}
		if err := uniqueFields(d); err != nil {
			return err
		}
	}
	_, err = d.Token()
	return err
}
