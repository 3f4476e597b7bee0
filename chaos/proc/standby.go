package proc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// OpenStandby starts a streaming standby of a PostgreSQL server that has no tablespace. The deployment closes it.
func (d *Deployment) OpenStandby(ctx context.Context, primary *Server) (*Server, error) {
	s, err := openServer(ctx, primary.devctl, primary.Kind, primary.Clock(), primary.limit)
	if s != nil {
		d.defers(s.Close)
	}
	if err != nil {
		return nil, err
	}
	if err := s.replaceWithBackup(ctx, primary); err != nil {
		return nil, fmt.Errorf("copy the primary: %w", err)
	}
	return s, s.Start(ctx)
}

// replaceWithBackup stops a new server and gives it the primary's data and password.
func (s *Server) replaceWithBackup(ctx context.Context, primary *Server) error {
	if err := s.runPostgresTool(ctx, primary, "pg_ctl", "stop", "-m", "immediate"); err != nil {
		return err
	}
	files, err := os.ReadDir(s.data())
	for _, file := range files {
		err = errors.Join(err, os.RemoveAll(filepath.Join(s.data(), file.Name())))
	}
	if err != nil {
		return err
	}
	if err := s.runPostgresTool(ctx, primary, "pg_basebackup", "--write-recovery-conf", "--checkpoint", "fast", "--no-sync", "--dbname", primary.URL); err != nil {
		return err
	}
	own, ownErr := url.Parse(s.URL)
	copied, copiedErr := url.Parse(primary.URL)
	if ownErr != nil || copiedErr != nil {
		return errors.New("devctl's address of PostgreSQL is not a URL")
	}
	before, _ := own.User.Password()
	after, _ := copied.User.Password()
	own.User = copied.User
	s.URL = own.String()
	state := filepath.Join(s.dir, "servers.json") // devctl's health check logs in with the password in this file.
	raw, err := os.ReadFile(state)
	if err != nil {
		return err
	}
	return os.WriteFile(state, bytes.ReplaceAll(raw, []byte(before), []byte(after)), 0o600)
}

// Promote makes a standby a primary, and returns when it accepts writes.
func (s *Server) Promote(ctx context.Context) error {
	return s.runPostgresTool(ctx, s, "pg_ctl", "promote")
}

// StopPostgres stops a PostgreSQL server in order.
func (s *Server) StopPostgres(ctx context.Context) error {
	return s.runPostgresTool(ctx, s, "pg_ctl", "stop", "-m", "fast")
}

// UseDatabase sends a region's new connections to another server.
func (r *Region) UseDatabase(s *Server) error {
	address, err := url.Parse(s.URL)
	if err != nil {
		return errors.New("devctl's address of PostgreSQL is not a URL")
	}
	r.Database = s
	r.DatabaseLink.Redirect(address.Host)
	return nil
}

func (s *Server) data() string { return filepath.Join(s.dir, s.Kind) }

// runPostgresTool runs a program on the server's data, as its owner. It takes the program from the installation of a running server.
func (s *Server) runPostgresTool(ctx context.Context, running *Server, name string, args ...string) error {
	pid, err := running.PID()
	if err != nil {
		return err
	}
	commandLine, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	var owner syscall.Stat_t
	if err := errors.Join(err, syscall.Stat(s.data(), &owner)); err != nil {
		return err
	}
	postgres, _, _ := bytes.Cut(commandLine, []byte{0})
	cmd := exec.CommandContext(ctx, filepath.Join(filepath.Dir(string(postgres)), name), append(args, "--pgdata", s.data())...)
	cmd.Dir = s.dir
	if int(owner.Uid) != os.Geteuid() {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}
