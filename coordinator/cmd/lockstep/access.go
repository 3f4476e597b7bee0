package main

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/lockstep-tx/lockstep/coordinator/config"
)

// exposureFlags belong to the servers that can run without authentication.
type exposureFlags struct {
	StrictAccess bool `env:"LOCKSTEP_STRICT_ACCESS" help:"Refuse to listen off loopback without authentication. The arbiter also refuses certificates without a role (docs/access.md)."`
	Insecure     bool `help:"Confirm that the server runs without authentication, on a closed network."`
}

// checkUnauthenticated warns about, or refuses, addresses that other machines can reach.
func (f exposureFlags) checkUnauthenticated(log *slog.Logger, addresses ...string) error {
	for _, address := range addresses {
		switch {
		case config.Loopback(address):
		case f.StrictAccess && !f.Insecure:
			return usageError{fmt.Errorf("%s is not loopback, and this server would not authenticate its callers; on a closed network, add --insecure", address)}
		default:
			log.Warn("INSECURE: anybody who reaches this address can read and change the deployment's data", "address", address)
		}
	}
	return nil
}

// rejected reports whether a server answered but refused the caller's credentials.
func rejected(err error) bool {
	status, ok := errors.AsType[*statusError](err)
	return ok && (status.status == http.StatusUnauthorized || status.status == http.StatusForbidden)
}

// checkRole fails if the region would refuse the changes that an operation makes after it has written to the arbiter.
func (c *contextFile) checkRole(e *env, o *opened, region string) error {
	ctx, cancel := c.within(e.ctx)
	defer cancel()
	_, err := c.asker(e, o).askAny(ctx, region, "/v1/authorize", []byte{})
	// Older coordinators check the role and then answer 404.
	if status, ok := errors.AsType[*statusError](err); err == nil || ok && status.status == http.StatusNotFound {
		return nil
	}
	return &failure{fmt.Errorf("region %s did not confirm that you may change it; nothing was written: %w", region, err), "export LOCKSTEP_TOKEN=TOKEN  # an operator's or admin's"}
}
