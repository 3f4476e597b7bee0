package main

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// anyRegion lists the commands that need no --region. The others read or change one region's own stores.
var anyRegion = []string{"tx list", "tx show", "tx retry", "tx stop", "tx end", "backup take-over", "import-dtm"}

// applyContext loads the regions file of a command that has a target.
func applyContext(parsed *kong.Context, e *env) error {
	command, ok := parsed.Selected().Target.Addr().Interface().(interface {
		loadContext(*kong.Context, *env) error
	})
	if !ok {
		return nil
	}
	if err := command.loadContext(parsed, e); err != nil {
		return usageError{err}
	}
	return nil
}

func (t *target) loadContext(parsed *kong.Context, e *env) (err error) {
	var address, typedAddress, typedRegion bool
	for _, step := range parsed.Path {
		switch {
		case step.Flag == nil:
		case step.Flag.Name == "region":
			typedRegion = !step.Resolved
		case slices.Contains([]string{"admin-addr", "tls", "ca", "cert", "key"}, step.Flag.Name):
			address = true
			typedAddress = typedAddress || !step.Resolved
		}
	}
	if !typedRegion {
		t.Region = "" // LOCKSTEP_REGION configures a coordinator.
	}
	needsRegion := t.Region == "" && !slices.Contains(anyRegion, commandOf(parsed.Command()))
	if t.Context == "" && !address && !needsRegion {
		t.Context = e.getenv("LOCKSTEP_REGIONS_FILE")
	}
	switch {
	case t.Context == "" && t.Region != "":
		return errors.New("--region requires --context")
	case t.Context == "":
		return nil
	case typedAddress:
		return errors.New("give either --context, or --admin-addr and the TLS flags")
	}
	t.AdminAddr = defaultAdmin
	t.TLS = false
	if t.file, err = topology.Load(t.Context, strings.FieldsFunc(e.getenv("LOCKSTEP_ARBITER_ENDPOINTS"), func(r rune) bool { return r == ',' })...); err != nil {
		return err
	}
	if names := t.file.Names(); needsRegion && len(names) > 1 || t.Region != "" && !slices.Contains(names, t.Region) {
		return fmt.Errorf("--region must be one of %s", strings.Join(names, ", "))
	}
	return nil
}

// in returns the same target for one region of the context. Without a context or a region, it changes nothing.
func (t target) in(region string) *target {
	if t.file != nil && region != "" {
		t.Region = region
	}
	return &t
}

// doInContext tries the coordinators in turn. It repeats a change only if the previous coordinator could not be dialled.
func (t *target) doInContext(e *env, method, path string, q url.Values, body, out any) error {
	failures := []error{fmt.Errorf("no coordinator in %s could serve the request", t.Context)}
	for _, region := range t.file.Names() {
		if t.Region != "" && t.Region != region {
			continue
		}
		for _, base := range t.file.Regions[region].Admin {
			one := target{AdminAddr: base, Timeout: t.Timeout, TokenInTheClear: t.TokenInTheClear, dialTimeout: adminclient.DialTimeout}
			if err := one.AfterApply(); err != nil {
				return err
			}
			if one.TLS {
				one.Ca, one.Cert, one.Key = t.file.AdminCa, t.file.AdminCert, t.file.AdminKey
			}
			err := one.do(e, method, path, q, body, out)
			refusal, refused := errors.AsType[*admin.Error](err)
			network, failed := errors.AsType[*net.OpError](err)
			switch {
			case err == nil:
				return nil
			case failed && network.Op == "dial", method == http.MethodGet && (!refused || refusal.Code == "unavailable"):
				failures = append(failures, err)
			case refused:
				return &failure{refusal, t.pasteable(refusal.Next)}
			default:
				return err
			}
		}
	}
	return &failure{errors.Join(failures...), "lockstep region status " + flagOf("context", t.Context)}
}
