package fault

import "context"

// FailedOver is a fault of the first region under --survive region. It lasts until the coordinators have failed that region over,
// and has healed when the region has its slots back.
type FailedOver struct{ Fault }

func (f FailedOver) disabled() Fault { return FailedOver{Disabled(f)} }

// Inject injects the underlying fault.
func (f FailedOver) Inject(ctx context.Context, e Env) (Active, error) {
	active, err := f.Fault.Inject(ctx, e)
	if err != nil {
		return active, err
	}
	return &failedOver{Active: active, region: unattended{newLost(Lost{}, e)}}, nil
}

type failedOver struct {
	Active
	region unattended
}

// Effective waits for the underlying fault, and then for the failover.
func (a *failedOver) Effective(ctx context.Context) (Evidence, error) {
	outage, err := a.Active.Effective(ctx)
	if err != nil {
		return outage, err
	}
	return a.region.awaitFailover(ctx, outage)
}

// Recovered waits for the end of the underlying fault, and then for the rejoin and the failback.
func (a *failedOver) Recovered(ctx context.Context) (Evidence, error) {
	healed, err := a.Active.Recovered(ctx)
	if err != nil {
		return healed, err
	}
	rejoined, err := a.region.Recovered(ctx)
	if err == nil {
		healed.What += "; " + rejoined.What
	}
	return healed, err
}
