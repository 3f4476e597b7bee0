package participantstore

import (
	"context"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file looks for processes of one participant that use different databases. One check reaches only one of them.

// samples is the number of connections to try. A load balancer that chooses at random hides one of four processes in 1% of the searches.
const samples = 16

// ownConnectionKey marks a request whose connection is not used again.
type ownConnectionKey struct{}

// Several returns a verdict if an endpoint leads to more than one database server, and not all of them may be used.
func (w *Witness) Several(ctx context.Context, endpoint string) (*storecheck.Problem, error) {
	ctx = context.WithValue(context.WithValue(ctx, ownConnectionKey{}, true), meetingKey{}, true)
	servers, unusable := map[[2]string]bool{}, false
	for range samples {
		report, err := w.Ask(ctx, endpoint, storecheck.Request{Do: storecheck.DoCheck})
		if err != nil {
			return nil, err
		}
		if report.Identity.Server == storecheck.AnyServer { // The operator has said that all of them have one database.
			report.Server = ""
		}
		servers[[2]string{report.Identity.ID, report.Server}] = true
		unusable = unusable || report.Problem != nil
	}
	if len(servers) == 1 || !unusable {
		return nil, nil
	}
	return &storecheck.Problem{Cause: storecheck.Several, Detail: "its processes use different databases or servers; start all of them on the current one"}, nil
}
