// Package channels reads the channels file and creates an adapter for each account (docs/reference/channel-adapters.md).
package channels

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

// fileMax limits the channels file and each key file.
const fileMax = 1 << 20

// Set is the accounts of a channels file.
type Set struct {
	Channels map[string]channel.Channel // by account name
	adapters []adapter
}

type adapter interface {
	channel.Channel
	Disconnect()
}

// Load reads a channels file. It opens no connection.
func Load(path string) (*Set, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, fmt.Errorf("channels file: %w", err)
	}
	accounts, err := parse(data)
	if err != nil {
		return nil, fmt.Errorf("channels file %s: %w", path, err)
	}
	set := &Set{Channels: map[string]channel.Channel{}}
	for _, a := range accounts {
		a.dir = filepath.Dir(path)
		opened, err := a.open()
		if err == nil && set.Channels[a.name()] != nil {
			err = errors.New("another account has the same name")
		}
		if err != nil {
			return nil, fmt.Errorf("channels file %s: line %d: account %.64q: %w", path, a.line, a.name(), err)
		}
		set.Channels[a.name()] = opened
		set.adapters = append(set.adapters, opened)
	}
	return set, nil
}

// Close closes the accounts' connections.
func (s *Set) Close() error {
	for _, a := range s.adapters {
		a.Disconnect()
	}
	return nil
}

func parse(data []byte) ([]account, error) {
	var top map[string]yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	if err := decoder.Decode(&top); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("expected YAML with a channels list: %w", err)
	}
	var extra any
	if err := decoder.Decode(&extra); extra != nil || err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.Join(errors.New("the file must have only one YAML document"), err)
	}
	for key := range top {
		if key != "channels" {
			return nil, fmt.Errorf("unknown key %.64q; the only top-level key is channels", key)
		}
	}
	list := top["channels"]
	if list.Kind != yaml.SequenceNode || len(list.Content) == 0 {
		return nil, errors.New("channels must be a list of at least one account")
	}
	accounts := make([]account, len(list.Content))
	for i, node := range list.Content {
		accounts[i].line = node.Line
		if err := node.Decode(&accounts[i].settings); err != nil {
			return nil, fmt.Errorf("an account must map each setting to one value: %w", err)
		}
	}
	return accounts, nil
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(f, fileMax+1))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if len(data) > fileMax {
		return nil, fmt.Errorf("%s exceeds %d bytes", path, fileMax)
	}
	return data, nil
}
