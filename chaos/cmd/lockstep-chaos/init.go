package main

import (
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"text/template"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

//go:embed templates
var templates embed.FS

const topologyName = "lockstep-chaos.yaml"

var jobFiles = map[string]string{"github": ".github/workflows/lockstep-chaos.yml", "gitlab": ".gitlab/lockstep-chaos.yml"}

type initCmd struct {
	Dir          string `help:"Root of your repository." default:"." type:"existingdir"`
	CI           string `help:"CI system: github or gitlab." name:"ci" enum:"github,gitlab" default:"github"`
	Program      string `help:"Path of your built participant, relative to --dir." default:"bin/participant"`
	Build        string `help:"Shell command that builds it. Defaults to go build of the root package." placeholder:"COMMAND"`
	Pay          string `help:"Name of the branch that debits an account." default:"spend"`
	Receive      string `help:"Name of the branch that credits an account." default:"earn"`
	AccountField string `help:"Payload field with the account." default:"user"`
	AmountField  string `help:"Payload field with the amount." default:"amount"`
}

// Validate refuses empty and repeated names.
func (c *initCmd) Validate() error {
	for _, flag := range [][2]string{{"program", c.Program}, {"pay", c.Pay}, {"receive", c.Receive}, {"account-field", c.AccountField}, {"amount-field", c.AmountField}} {
		if strings.Trim(flag[1], "/ ") == "" {
			return fmt.Errorf("--%s must not be empty", flag[0])
		}
	}
	if c.AccountField == c.AmountField {
		return errors.New("--account-field and --amount-field must differ")
	}
	if strings.Trim(c.Pay, "/") == strings.Trim(c.Receive, "/") {
		return errors.New("--pay and --receive must differ")
	}
	return nil
}

// Run writes the files that do not exist yet.
func (c *initCmd) Run(out io.Writer) error {
	if c.Build == "" {
		c.Build = "go build -o '" + strings.ReplaceAll(c.Program, "'", `'\''`) + "' ."
	}
	topology, err := c.render("topology.yaml")
	job, jobErr := c.render(c.CI + ".yml")
	if err := errors.Join(err, jobErr); err != nil {
		return err
	}
	if _, err := proc.ParseTopology(topology, c.Dir); err != nil {
		return usageError{fmt.Errorf("these flags give an invalid topology, so nothing was written: %w", err)}
	}
	if err := errors.Join(c.create(out, topologyName, topology), c.create(out, jobFiles[c.CI], job)); err != nil {
		return usageError{err}
	}
	next := fmt.Sprintf("next: adapt %s to your participant, then run: %s && lockstep-chaos ci\n", topologyName, c.Build)
	if c.CI == "gitlab" {
		next += fmt.Sprintf("next: add this to .gitlab-ci.yml: include: [{local: %s}]\n", jobFiles[c.CI])
	}
	_, err = io.WriteString(out, next)
	return err
}

func (c *initCmd) render(name string) ([]byte, error) {
	functions := template.FuncMap{
		"json": func(s string) (string, error) {
			var text strings.Builder
			encoder := json.NewEncoder(&text)
			encoder.SetEscapeHTML(false)
			err := encoder.Encode(s)
			return strings.TrimSpace(text.String()), err
		},
		"quote":    func(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" },
		"route":    func(branch, op string) string { return "/" + strings.Trim(branch, "/") + "/" + op },
		"absolute": filepath.IsAbs,
		"version":  installVersion,
	}
	t, err := template.New(name).Funcs(functions).ParseFS(templates, "templates/"+name)
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	err = t.Execute(&text, c)
	return text.Bytes(), err
}

// installable matches a release, a pseudo-version and a commit.
var installable = regexp.MustCompile(`^(v\d+\.\d+\.\d+(-(0\.)?\d{14}-[0-9a-f]{12})?|[0-9a-f]{7,40})$`)

// installVersion returns this program's version, if go install can fetch it.
func installVersion() string {
	if installable.MatchString(version) {
		return version
	}
	return "latest"
}

func (c *initCmd) create(out io.Writer, name string, text []byte) error {
	path := filepath.Join(c.Dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		_, err = fmt.Fprintf(out, "kept %s, which already exists; delete it to get a new one\n", name)
		return err
	}
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	_, err = fmt.Fprintln(out, "wrote", name)
	return err
}
