// Package evaluation writes the credentials and configuration of two secured regions on one machine.
package evaluation

import (
	"cmp"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/internal/encryption"
)

//go:embed config.tmpl
var templates string

var (
	personName   = regexp.MustCompile(`^[a-z][a-z0-9-]{0,31}$`)
	serviceRoles = map[string]string{"arbiter": "member", "lockstep": "operator", "payments": "application", "checkout": "application"}
)

// Options describe the deployment.
type Options struct {
	Dir string
	// Admin, Operators and Viewers name the people who get a certificate.
	Admin     string
	Operators []string
	Viewers   []string
	// PortOffset is added to every default port.
	PortOffset int
	// Survive sets up --survive region, with three members of the arbiter and a load balancer.
	Survive bool
}

// files maps names to contents.
type files map[string]string

// Check reports an invalid option.
func (o Options) Check() error {
	if o.PortOffset < -35000 || o.PortOffset > 27000 {
		return fmt.Errorf("the port offset %d is not between -35000 and 27000", o.PortOffset)
	}
	people := slices.Concat([]string{o.Admin}, o.Operators, o.Viewers)
	for i, name := range people {
		if !personName.MatchString(name) {
			return fmt.Errorf("%.40q is not a name of up to 32 lower-case letters, digits and dashes", name)
		}
		if name == "ca" || serviceRoles[name] != "" || slices.Contains(people[:i], name) {
			return fmt.Errorf("another certificate has the name %s", name)
		}
	}
	return nil
}

// Address returns the loopback address for a default port.
func (o Options) Address(port int) string { return "127.0.0.1:" + strconv.Itoa(port+o.PortOffset) }

// Write creates the files for options that passed Check. It writes nothing if one of the files exists.
func Write(o Options) error {
	out := files{}
	if err := errors.Join(out.addCredentials(o), out.addConfiguration(o)); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(out)) {
		path := filepath.Join(o.Dir, name)
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(err, fmt.Errorf("%s exists; nothing was written; use an empty directory", path))
		}
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return err
	}
	// This never replaces a file, so only one of two concurrent runs continues.
	if _, err := encryption.Create(filepath.Join(o.Dir, "keyset.json")); err != nil {
		return err
	}
	for name, content := range out {
		if err := os.WriteFile(filepath.Join(o.Dir, name), []byte(content), 0o600); err != nil {
			return fmt.Errorf("%w; the files are incomplete: repeat the command in an empty directory", err)
		}
	}
	return nil
}

func (f files) addCredentials(o Options) error {
	ca, err := f.issue(nil, "ca", "Lockstep evaluation")
	if err != nil {
		return err
	}
	roles := maps.Clone(serviceRoles)
	roles[o.Admin] = "admin"
	for _, name := range o.Operators {
		roles[name] = "operator"
	}
	for _, name := range o.Viewers {
		roles[name] = "viewer"
	}
	for name, role := range roles {
		if _, err := f.issue(ca, name, role); err != nil {
			return err
		}
	}
	// The token has the certificate's name, so that one person does not count as two admins.
	token, line := auth.NewToken(auth.RoleAdmin, o.Admin)
	f["token.txt"] = token + "\n"
	f["tokens"] = line + "\n"
	f["session-key"] = rand.Text() + rand.Text() + "\n"
	return nil
}

func (f files) addConfiguration(o Options) error {
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return err
	}
	parsed, err := template.New("").Funcs(template.FuncMap{
		"address":  o.Address,
		"survives": func() bool { return o.Survive },
		"file":     func(parts ...string) string { return strconv.Quote(filepath.Join(dir, strings.Join(parts, ""))) },
	}).Parse(templates)
	if err != nil {
		return fmt.Errorf("parse the configuration templates: %w", err)
	}
	for _, file := range []struct{ name, template, subject string }{
		{"regions.yaml", "regions", o.Admin}, {"coordinator-regions.yaml", "regions", "lockstep"},
		{"east.yaml", "coordinator", "east"}, {"west.yaml", "coordinator", "west"},
	} {
		var text strings.Builder
		if err := parsed.ExecuteTemplate(&text, file.template, file.subject); err != nil {
			return fmt.Errorf("render %s: %w", file.name, err)
		}
		f[file.name] = text.String()
	}
	if o.Survive {
		f["haproxy.cfg"], err = o.balancer(dir).render()
	}
	return err
}
