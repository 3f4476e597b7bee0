package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/secret"
)

// WithSecrets returns a copy of c in which settings such as --journal-url-file are replaced by their files' contents.
func (c *Config) WithSecrets() (*Config, error) {
	out, errs := c.readSecrets()
	return out, errors.Join(errs...)
}

func (c *Config) readSecrets() (*Config, []error) {
	out := *c
	var errs []error
	read := func(key string, value, file *string) {
		if *file == "" {
			return
		}
		text, err := secret.Read(*file)
		switch {
		case *value != "":
			errs = append(errs, fmt.Errorf("%[1]s-file: set either --%[1]s or --%[1]s-file", key))
		case err != nil:
			errs = append(errs, fmt.Errorf("%s-file: %w", key, err))
		default:
			*value, *file = strings.TrimSpace(text), ""
		}
	}
	read("journal-url", &out.JournalUrl, &out.JournalUrlFile)
	read("registry", &out.Registry, &out.RegistryFile)
	read("alert-webhook", &out.AlertWebhook, &out.AlertWebhookFile)
	read("pyroscope-url", &out.PyroscopeUrl, &out.PyroscopeUrlFile)
	if err := out.readJournalDatabases(); err != nil {
		errs = append(errs, fmt.Errorf("journal-database-files: %w", err))
	}
	return &out, errs
}

// RedactArgs returns a command line without the values of flags that may hold secrets.
func RedactArgs(args []string) []string {
	out := slices.Clone(args)
	for field := range reflect.TypeFor[Config]().Fields() {
		if field.Tag.Get("secret") == "" {
			continue
		}
		flag := "--" + Key(field)
		for i, arg := range args {
			if strings.HasPrefix(arg, flag+"=") {
				out[i] = flag + "=redacted"
			} else if i > 0 && args[i-1] == flag {
				out[i] = "redacted"
			}
		}
	}
	return out
}
