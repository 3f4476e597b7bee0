package dev

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// This file reads the team's services from a topology file.

// service has the keys of a topology file's participant that say how to start it. The others are for the chaos suite.
type service struct {
	Name         string `yaml:"name"`
	local.Recipe `yaml:",inline"`
	AccountField string    `yaml:"account_field"`
	Adopt        string    `yaml:"adopt"`
	Chaos        chaosKeys `yaml:",inline"`
}

// chaosKeys are accepted and not used.
type chaosKeys struct {
	Payload, Open, Balances, Scale, Overdraft any
	Requests, Invariants                      any
	Pay, Receive                              struct{ Try, Confirm, Cancel any }
	Replicated                                struct{ Table, ID, Available, Held any }
	Branches                                  []struct{ Name, Try, Confirm, Cancel, Payload, Exclusive any }

	OpenPath    any `yaml:"open_path"`
	AccountID   any `yaml:"account_id"`
	FirstNumber any `yaml:"first_number"`
}

var serviceName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,23}$`)

func loadServices(file string) ([]service, error) {
	if file == "" {
		return nil, nil
	}
	text, err := os.ReadFile(file)
	dir, absErr := filepath.Abs(filepath.Dir(file))
	if err := errors.Join(err, absErr); err != nil {
		return nil, fmt.Errorf("--topology: %w", err)
	}
	services, err := local.DecodeTopology[service](text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	names := map[string]bool{}
	for i := range services {
		s := &services[i]
		s.Name = cmp.Or(s.Name, "participant")
		switch {
		case !serviceName.MatchString(s.Name) || names[s.Name]:
			return nil, fmt.Errorf("%s: name: %q must be unique, and have up to 24 lowercase letters, digits and hyphens", file, s.Name)
		case len(s.Command) == 0 || !strings.HasPrefix(s.Ready, "/"):
			return nil, fmt.Errorf("%s: %s requires the keys command and ready (a path)", file, s.Name)
		case s.Adopt != "" && !strings.HasPrefix(s.Adopt, "/"):
			return nil, fmt.Errorf("%s: adopt: %q is not a path, such as /adoption", file, s.Adopt)
		}
		names[s.Name] = true
		local.SetTopologyDir(dir, s.Env, s.Command, s.Application, s.Migrate)
	}
	return services, nil
}
