package local

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"strings"

	"gopkg.in/yaml.v3"
)

// DecodeTopology returns the participants of a topology file. It refuses the keys that P lacks.
func DecodeTopology[P any](text []byte) ([]P, error) {
	var file struct {
		Participant  *P
		Participants []P
	}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&file); err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.New(unknownField.ReplaceAllString(err.Error(), `unknown key "$1"`))
	}
	var more any
	if err := decoder.Decode(&more); more != nil || err != nil && !errors.Is(err, io.EOF) {
		return nil, errors.Join(errors.New("text follows the first YAML document; list several participants under participants"), err)
	}
	if (file.Participant == nil) == (len(file.Participants) == 0) {
		return nil, errors.New("exactly one of participant and participants is required")
	}
	if file.Participant != nil {
		return []P{*file.Participant}, nil
	}
	return file.Participants, nil
}

var unknownField = regexp.MustCompile(`field (.*) not found in type .*`)

// SetTopologyDir replaces {topology_dir} in a participant's environment and commands.
func SetTopologyDir(dir string, env map[string]string, commands ...[]string) {
	replacer := strings.NewReplacer("{topology_dir}", dir)
	for name, value := range env {
		env[name] = replacer.Replace(value)
	}
	for _, command := range commands {
		for i, arg := range command {
			command[i] = replacer.Replace(arg)
		}
	}
}
