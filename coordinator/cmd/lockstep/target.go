package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/auth"
	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/dial"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// defaultAdmin is where a coordinator's admin API listens by default.
const defaultAdmin = "127.0.0.1:36788"

// target is a coordinator that a command asks, and how it prints the answer.
type target struct {
	Context string `help:"The regions file, instead of --admin-addr and the TLS flags. Without those, it defaults to LOCKSTEP_REGIONS_FILE." placeholder:"FILE"`
	Region  string `help:"With --context: the region to ask." placeholder:"NAME"`
	// file is the loaded Context, or nil.
	file *topology.File
	// dialTimeout is set where there are other coordinators to try.
	dialTimeout time.Duration

	AdminAddr string        `help:"Admin address of any coordinator of the region. An https:// prefix enables TLS." default:"127.0.0.1:36788" placeholder:"HOST:PORT"`
	TLS       bool          `name:"tls" help:"Use TLS with the system's CAs. --ca and --cert also enable TLS."`
	Ca        string        `name:"ca" help:"CA of the coordinators' certificates. Defaults to the system's CAs." placeholder:"FILE"`
	Cert      string        `help:"Client certificate, instead of a token (LOCKSTEP_TOKEN)." placeholder:"FILE"`
	Key       string        `help:"Key of --cert." placeholder:"FILE"`
	Output    string        `help:"Output format: table or json." enum:"table,json" default:"table" short:"o"`
	Timeout   time.Duration `help:"How long to wait for a response." default:"30s"`

	TokenInTheClear bool `help:"Allow sending the token without TLS to another machine. Anyone on the network path can read and use it."`
}

// flags are those that name the target as it was named.
func (t *target) flags() []string {
	var out []string
	if t.file != nil {
		out = append(out, flagOf("context", t.Context))
		if t.Region != "" {
			out = append(out, flagOf("region", t.Region))
		}
	}
	if t.AdminAddr != defaultAdmin {
		out = append(out, flagOf("admin-addr", t.AdminAddr))
	}
	for name, v := range map[string]string{"ca": t.Ca, "cert": t.Cert, "key": t.Key} {
		if v != "" {
			out = append(out, flagOf(name, v))
		}
	}
	if t.TLS {
		out = append(out, "--tls")
	}
	if t.TokenInTheClear {
		out = append(out, "--token-in-the-clear")
	}
	slices.Sort(out)
	return out
}

// command is a command of ours for the same target.
func (t *target) command(words ...string) string {
	return strings.Join(slices.Concat([]string{"lockstep"}, words, t.flags()), " ")
}

// asking are the commands that ask a coordinator; the longer stand first.
var asking = []string{"lockstep tx list", "lockstep tx show", "lockstep tx retry", "lockstep tx stop", "lockstep tx end", "lockstep tx resolve", "lockstep status"}

// pasteable puts the target's flags into advice that a coordinator gave: it does not know how it was reached.
func (t *target) pasteable(advice string) string {
	for _, c := range asking {
		rest, ok := strings.CutPrefix(advice, c)
		if ok && (rest == "" || rest[0] == ' ') && !strings.HasPrefix(rest, " --help") {
			return strings.Join(append([]string{c}, t.flags()...), " ") + rest
		}
	}
	return advice
}

// AfterApply accepts an admin address in the URL form of the regions file.
func (t *target) AfterApply() error {
	addr, secure := strings.CutPrefix(t.AdminAddr, "https://")
	if !secure {
		addr = strings.TrimPrefix(addr, "http://")
	}
	t.AdminAddr, t.TLS = strings.TrimSuffix(addr, "/"), t.TLS || secure
	return nil
}

func (t *target) client() (*http.Client, string, error) {
	secure, err := auth.Client("--", t.Ca, t.Cert, t.Key, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, "", usageError{err}
	}
	scheme := "http"
	if t.secure() {
		scheme = "https"
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DialContext: dial.Dialer{Timeout: t.dialTimeout}.DialContext}, CheckRedirect: adminclient.NoRedirect}, scheme + "://" + t.AdminAddr, nil
}

// secure says that the target is spoken to over TLS.
func (t *target) secure() bool { return t.TLS || t.Ca != "" || t.Cert != "" }

// mayBear refuses to send a token where everybody on the way could read it.
func (t *target) mayBear(e *env) error {
	if t.secure() {
		return nil
	}
	if err := inTheClear(e, "--admin-addr", t.AdminAddr, "use TLS (--tls, or --ca FILE)", t.TokenInTheClear); err != nil {
		safe := *t
		safe.TLS = true
		return &failure{err, safe.command("status")}
	}
	return nil
}

// inTheClear refuses to send a token to another machine without TLS, unless it was allowed; then it says so. key names the address in
// the error, and fix what to do about it.
func inTheClear(e *env, key, addr, fix string, allowed bool) error {
	switch {
	case config.Loopback(addr):
		return nil
	case allowed:
		fmt.Fprintf(e.err, "TOKEN IN THE CLEAR: LOCKSTEP_TOKEN is sent to %s without TLS; anyone on the network path can read and use it\n", addr)
		return nil
	}
	return usageError{fmt.Errorf("%s: %s is another machine, and LOCKSTEP_TOKEN would be sent in the clear; %s, or pass --token-in-the-clear", key, addr, fix)}
}

func (t *target) get(e *env, path string, q url.Values, out any) error {
	return t.do(e, http.MethodGet, path, q, nil, out)
}

func (t *target) post(e *env, path string, q url.Values, body, out any) error {
	if e.audit.Reason != "" {
		with := url.Values{"reason": {e.audit.Reason}}
		maps.Copy(with, q)
		q = with
	}
	return t.do(e, http.MethodPost, path, q, body, out)
}

func (t *target) do(e *env, method, path string, q url.Values, body, out any) error {
	if t.file != nil {
		return t.doInContext(e, method, path, q, body, out)
	}
	cli, base, err := t.client()
	if err != nil {
		return err
	}
	defer cli.CloseIdleConnections()
	token := e.getenv("LOCKSTEP_TOKEN")
	if token != "" {
		if err := t.mayBear(e); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(e.ctx, t.Timeout)
	defer cancel()
	err = adminclient.Single{HTTP: cli, Base: base, Token: token}.Do(ctx, method, path, q, body, out)
	if refusal, ok := errors.AsType[*admin.Error](err); ok {
		return &failure{refusal, t.pasteable(refusal.Next)}
	}
	if status, ok := errors.AsType[*adminclient.StatusError](err); ok {
		if strings.Contains(string(status.Body), "HTTP request to an HTTPS server") {
			return fmt.Errorf("the coordinator at %s requires TLS; pass --tls or --ca FILE, with LOCKSTEP_TOKEN or --cert and --key", t.AdminAddr)
		}
		return fmt.Errorf("the coordinator at %s answered %s: %s", t.AdminAddr, shown(status.Status), shown(cut(string(status.Body), 200)))
	}
	switch failed, ok := errors.AsType[*url.Error](err); {
	case ok && failed.Op == "parse":
		return usageError{err}
	case ok && errors.Is(err, context.Canceled):
		return fmt.Errorf("the coordinator at %s may have carried out all or part of the request: %w", t.AdminAddr, failed.Err)
	case ok:
		return &failure{fmt.Errorf("ask the coordinator at %s: %w", t.AdminAddr, failed.Err), t.command("status") + "  # after starting a coordinator there, or with another coordinator's --admin-addr"}
	}
	return err
}

// printer writes results for programs.
type printer struct {
	json bool
	w    io.Writer
}

func (t *target) printer(e *env) printer { return printer{json: t.Output == "json", w: e.out} }

func (p printer) object(v any) error {
	enc := json.NewEncoder(p.w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

func (p printer) line(v any) error { return json.NewEncoder(p.w).Encode(v) }
