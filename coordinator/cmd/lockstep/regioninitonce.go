package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// alreadyInitialised implements --once. An empty arbiter is either new or has lost its data, and only a region can tell which.
// A new deployment in place of a lost one would give the slots back to their first owners.
func (c *regionInitCmd) alreadyInitialised(e *env, o *opened) (bool, error) {
	if c.Once == "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(e.ctx, c.Timeout)
	defer cancel()
	existing, err := o.Arbiter.Deployment(ctx)
	if err == nil {
		_, err = fmt.Fprintf(e.out, "the deployment exists with the regions %s; nothing was changed\n", strings.Join(existing.Regions, ", "))
		return true, err
	}
	if !errors.Is(err, arbiter.ErrNoDeployment) {
		return false, err
	}
	cfg, err := readConfig(c.Once, e.getenv)
	if err != nil {
		return false, usageError{fmt.Errorf("--once: %w", err)}
	}
	if len(cfg.EtcdEndpoints) == 0 {
		return false, usageError{fmt.Errorf("--once: %s has no etcd-endpoints", c.Once)}
	}
	etcd, err := services.Etcd(ctx, cfg)
	if err != nil {
		return false, fmt.Errorf("connect to the region's etcd: %w", err)
	}
	joined, err := identity.Deployment(ctx, etcd)
	if err := errors.Join(err, etcd.Close()); err != nil {
		return false, fmt.Errorf("read the region's identity: %w", err)
	}
	if joined != "" {
		return false, &failure{fmt.Errorf("the arbiter is empty, but region %s belongs to deployment %s; nothing was changed", cfg.Region, joined),
			"lockstep backup restore arbiter --help  # see docs/runbooks/arbiter-lost.md"}
	}
	return false, nil
}

// readConfig returns the settings that lockstep serve --config would use.
func readConfig(path string, getenv func(string) string) (*config.Config, error) {
	values, err := configValues([]string{"--config", path}, getenv)
	if err != nil {
		return nil, err
	}
	cfg := &config.Config{}
	parser, err := kong.New(cfg, kong.Resolvers(resolver(values)))
	if err != nil {
		return nil, err
	}
	_, err = parser.Parse(nil)
	return cfg, err
}
