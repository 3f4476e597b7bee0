package main

import (
	"fmt"
	"log/slog"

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
