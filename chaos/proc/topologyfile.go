package proc

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/deploy/local"
)

// ExtraBranch is a branch that moves no money, such as a setting. The load adds it to some transactions.
type ExtraBranch struct {
	Name   string `yaml:"name" json:"name"`
	Branch `yaml:",inline"`
	// Payload may use {sequence}, which rises with each use, besides the placeholders of Participant.Payload.
	Payload string `yaml:"payload" json:"payload"`
	// Exclusive means that a new account accepts one try of it, and refuses a second while that is open.
	Exclusive bool `yaml:"exclusive" json:"exclusive,omitempty"`
}

// Load reads a topology file and returns its first participant. The error names every unknown or missing key.
func Load(file string) (*Participant, error) {
	raw, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(filepath.Dir(file))
	if err != nil {
		return nil, err
	}
	p, err := ParseTopology(raw, dir)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

// ParseTopology is Load for the text of a file in dir.
func ParseTopology(text []byte, dir string) (*Participant, error) {
	all, err := local.DecodeTopology[Participant](text)
	if err != nil {
		return nil, err
	}
	resolveRequests(all)
	all = withPayerFirst(all)
	first := &all[0]
	if len(all) > 1 {
		first.Others = all[1:]
	}
	for _, p := range all {
		local.SetTopologyDir(dir, p.Env, p.Command, p.Application, p.Migrate)
	}
	return first, first.Valid()
}

func (p *Participant) all() []*Participant {
	all := []*Participant{p}
	for i := range p.Others {
		all = append(all, &p.Others[i])
	}
	return all
}

// plainName is safe in file names, URLs and branch ids.
var plainName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,23}$`)

func claimName(key, name string, taken map[string]bool) error {
	if !plainName.MatchString(name) {
		return fmt.Errorf("%s: %q must be a lowercase letter and up to 23 lowercase letters, digits or hyphens", key, name)
	}
	if taken[name] {
		return fmt.Errorf("%s: %q is already in use", key, name)
	}
	taken[name] = true
	return nil
}

// Valid names every key that is missing or invalid, in p and in p.Others.
func (p *Participant) Valid() error {
	errs := []error{p.validIDs()}
	names := map[string]bool{}
	for i, one := range p.all() {
		err := errors.Join(one.validKeys(), one.validBranches(), one.validBody("participant.payload", one.Payload), one.validBody("participant.open", one.Open))
		if one.Name != "" || len(p.Others) > 0 {
			err = errors.Join(err, claimName("participant.name", one.Name, names))
		}
		if err != nil && len(p.Others) > 0 {
			err = fmt.Errorf("entry %d of participants: %w", i+1, err)
		}
		errs = append(errs, err)
	}
	_, err := p.RequestSet()
	return errors.Join(append(errs, err)...)
}

func (p *Participant) validBranches() error {
	var errs []error
	names := map[string]bool{"pay": true, "receive": true}
	for i, b := range p.Branches {
		key := fmt.Sprintf("participant.branches[%d].", i)
		errs = append(errs, claimName(key+"name", b.Name, names), validPath(key+"try", b.Try), validPath(key+"confirm", b.Confirm), validPath(key+"cancel", b.Cancel))
		errs = append(errs, p.validBody(key+"payload", b.Payload))
		if !strings.Contains(b.Payload, "{account}") {
			errs = append(errs, fmt.Errorf("%spayload: {account} is required", key))
		}
	}
	return errors.Join(errs...)
}

const sampleAccount = "acct0"

func (p *Participant) sampleBody(template string) []byte {
	return p.fill(strings.NewReplacer("{sequence}", "1", "{n}", "1").Replace(template), sampleAccount, Currencies[0], 1)
}

// validBody checks only a body that starts like a JSON object, because a participant may use another encoding.
func (p *Participant) validBody(key, template string) error {
	body := bytes.TrimSpace(p.sampleBody(template))
	if err := json.Unmarshal(body, new(any)); err != nil && bytes.HasPrefix(body, []byte("{")) {
		return fmt.Errorf("%s: %s is not valid JSON: %w", key, body, err)
	}
	return nil
}

// Warnings lists likely mistakes that do not stop the scenarios.
func (p *Participant) Warnings() (all []string) {
	for _, one := range p.all() {
		payload := one.Payload
		if !one.HasBalance() && len(one.Branches) > 0 {
			payload = one.Branches[0].Payload
		}
		if payload != "" && one.AccountOf(one.sampleBody(payload)) != sampleAccount {
			all = append(all, fmt.Sprintf("%s: the payload has no {account} in its account_field %q; clients that name no account would reach the wrong region",
				cmp.Or(one.Name, "participant"), one.Account))
		}
	}
	return all
}

func validPath(key, path string) error {
	if path == "" {
		return fmt.Errorf("%s: a path is required", key)
	}
	if u, err := url.Parse(path); err != nil || !strings.HasPrefix(path, "/") || u.Host != "" {
		return fmt.Errorf("%s: %q is not a path", key, path)
	}
	return nil
}
