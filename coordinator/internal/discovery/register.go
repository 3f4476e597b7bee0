package discovery

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

const (
	registrationTTL = 10 * time.Second
	renewEvery      = time.Second
)

// Instance is a coordinator as a registry lists it.
type Instance struct {
	ID, Name, Address string
	TLS               bool
}

func (in Instance) endpoint() string {
	if in.TLS {
		return "grpcs://" + in.Address
	}
	return "grpc://" + in.Address
}

// Register keeps an instance registered while ready returns true, and removes it when ctx ends.
// Failures are logged and retried: a registry's outage must not stop a coordinator.
func Register(ctx context.Context, at Target, in Instance, ready func() bool, log *slog.Logger) {
	r := openRegistry(at, dialDirectly)
	attempt := func(f func(context.Context, Instance) error) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), registryTimeout)
		defer cancel()
		return f(ctx, in)
	}
	log = log.With("registry", at.Hosts, "name", in.Name, "address", in.Address)
	var registered bool
	var warned time.Time
	for ctx.Err() == nil {
		if ready() {
			err := attempt(r.renew)
			if err == nil && !registered {
				log.Info("registered the coordinator")
			} else if err != nil && time.Since(warned) > time.Minute {
				warned = time.Now()
				log.Warn("could not register the coordinator; retrying", "err", err)
			}
			registered = err == nil
		}
		delay.Wait(ctx, renewEvery)
	}
	if err := errors.Join(attempt(r.remove), r.close()); err != nil {
		log.Warn("could not remove the registration; it will expire", "err", err)
	}
}
