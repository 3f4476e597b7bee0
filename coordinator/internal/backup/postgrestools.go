package backup

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	// postgresDirs are where distributions install several versions side by side.
	postgresDirs = []string{"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/libexec/postgresql*"}
	toolVersion  = regexp.MustCompile(`\(PostgreSQL\) (\d+)`)
)

type postgresTool struct {
	path  string
	major int
}

// writesFor reports whether a server accepts a client's SQL. Clients from 17 on set transaction_timeout, which older servers
// reject. Nothing is assumed about clients after 18.
func writesFor(client, server int) bool {
	return client <= max(server, 16) || client == 18 && server == 17
}

// findPostgresTool returns the preferred major version of a tool if it is usable, or else the newest usable one.
func findPostgresTool(ctx context.Context, name string, preferred int, usable func(major int) bool) (postgresTool, error) {
	var paths, rejected []string
	for _, dir := range postgresDirs {
		found, err := filepath.Glob(filepath.Join(dir, name))
		if err != nil {
			return postgresTool{}, fmt.Errorf("search %s: %w", dir, err)
		}
		paths = append(paths, found...)
	}
	var best postgresTool
	for _, path := range append(paths, name) {
		out, err := exec.CommandContext(ctx, path, "--version").Output()
		match := toolVersion.FindSubmatch(out)
		if err != nil || match == nil {
			rejected = append(rejected, fmt.Sprintf("%s reports no version: %v", path, err))
			continue
		}
		switch major, err := strconv.Atoi(string(match[1])); {
		case err != nil || !usable(major):
			rejected = append(rejected, fmt.Sprintf("%s is version %s", path, match[1]))
		case major == preferred:
			return postgresTool{path, major}, nil
		case major > best.major:
			best = postgresTool{path, major}
		}
	}
	if best.path != "" {
		return best, nil
	}
	if preferred > 0 {
		name += " " + strconv.Itoa(preferred)
	}
	return best, fmt.Errorf("install %s and put it in PATH (%s)", name, strings.Join(rejected, "; "))
}

// runPostgres keeps the password and the key's passphrase out of the process list.
func (d *database) runPostgres(ctx context.Context, tool postgresTool, args ...string) (err error) {
	env := []string{"PGPASSWORD=" + d.server.Postgres.Password}
	if passphrase := d.url.Query().Get("sslpassword"); passphrase != "" {
		// libpq has no variable for it, but reads it from a service file.
		file, createErr := os.CreateTemp("", "lockstep-service-")
		if createErr != nil {
			return fmt.Errorf("create a service file: %w", createErr)
		}
		defer func() { err = errors.Join(err, os.Remove(file.Name())) }()
		_, writeErr := fmt.Fprintf(file, "[lockstep]\nsslpassword=%s\n", passphrase)
		if err := errors.Join(writeErr, file.Close()); err != nil {
			return fmt.Errorf("write a service file: %w", err)
		}
		env = append(env, "PGSERVICEFILE="+file.Name(), "PGSERVICE=lockstep")
	}
	return runTool(ctx, []string{tool.path}, append([]string{"--no-password", "--dbname=" + d.libpqURL()}, args...), nil, env...)
}

// libpqURL leaves out the secrets, pgx's own options, and the session settings that only pgx accepts in a URL.
func (d *database) libpqURL() string {
	dropped := []string{"password", "sslpassword", "durability", "default_query_exec_mode", "statement_cache_capacity", "description_cache_capacity"}
	public := *d.url
	public.User = url.User(d.server.Postgres.User)
	public.RawQuery = strings.Join(slices.DeleteFunc(strings.Split(public.RawQuery, "&"), func(option string) bool {
		name, _, _ := strings.Cut(option, "=")
		_, setting := d.server.Postgres.RuntimeParams[name]
		return slices.Contains(dropped, name) || setting && name != "options" && name != "application_name"
	}), "&")
	return public.String()
}
