package config

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/secret"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// JournalAddresses returns the URLs of the journal's databases in order. Call it on the result of WithSecrets.
func (c *Config) JournalAddresses() []string {
	if len(c.JournalDatabases) > 0 {
		return c.JournalDatabases
	}
	return []string{c.JournalAddress()}
}

// JournalFiles returns the files from which WithSecrets reads JournalAddresses.
func (c *Config) JournalFiles() []string {
	if c.JournalUrlFile != "" {
		return []string{c.JournalUrlFile}
	}
	return c.JournalDatabaseFiles
}

func (c *Config) readJournalDatabases() error {
	if len(c.JournalDatabaseFiles) == 0 {
		return nil
	}
	if len(c.JournalDatabases) > 0 {
		return errors.New("set either --journal-databases or --journal-database-files")
	}
	var urls []string
	for _, file := range c.JournalDatabaseFiles {
		text, err := secret.Read(file)
		if err != nil {
			return err
		}
		urls = append(urls, strings.TrimSpace(text))
	}
	c.JournalDatabases, c.JournalDatabaseFiles = urls, nil
	return nil
}

func (c *Config) checkJournalDatabases(bad func(key, format string, args ...any)) {
	if len(c.JournalDatabases) == 0 {
		return
	}
	if c.JournalUrl != "" {
		bad("journal-databases", "set either --journal-url or --journal-databases")
	}
	if err := CheckJournalDatabases(c.JournalDatabases); err != nil {
		bad("journal-databases", "%v", err)
	}
}

// CheckJournalDatabases checks a value of --journal-databases without connecting. Its error quotes no URL.
func CheckJournalDatabases(urls []string) error {
	if len(urls) < 2 || len(urls) > journal.MaxDatabases {
		return fmt.Errorf("list 2 to %d databases; a single one belongs in --journal-url", journal.MaxDatabases)
	}
	for i, address := range urls {
		scheme, _, _ := strings.Cut(address, "://")
		switch first := slices.Index(urls, address); {
		case !slices.Contains([]string{"postgres", "postgresql", "mysql"}, scheme):
			return fmt.Errorf("database %d is not a postgres:// or mysql:// URL", i)
		case first < i:
			return fmt.Errorf("databases %d and %d are the same", first, i)
		case (scheme == "mysql") != strings.HasPrefix(urls[0], "mysql:"):
			return errors.New("the databases must be all PostgreSQL or all MySQL")
		}
		if _, err := url.Parse(address); err != nil { // The parser's error quotes the password.
			return fmt.Errorf("database %d is not a URL", i)
		}
	}
	return nil
}
