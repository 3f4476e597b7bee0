package gateway

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// joining records that every process serves balances and channels together (docs/adr/0014-one-payment-service.md). It never changes.
type joining struct {
	At time.Time `json:"at"`
	// BookFromMS is 0 in a new deployment. Balance income from before it may have been paid out in another way; see adoption.go.
	BookFromMS int64 `json:"book_from_ms"`
}

var joiningAccount = sharedAccount(kindJoining, "all")

// joined returns nil until both participants have the joined data format. Until then, each works as its older service does.
func (s *Service) joined(ctx context.Context) (*joining, error) {
	if j := s.joining.Load(); j != nil || s.Balances == nil {
		return j, nil
	}
	local, _, err := s.store.Local(ctx, joiningAccount)
	if err != nil {
		return nil, err
	}
	j, err := decode[*joining](local)
	if err == nil && j == nil {
		j, err = s.join(ctx)
	}
	if err != nil || j == nil {
		return nil, err
	}
	s.joining.Store(j)
	return j, nil
}

// join stores the joining, and default settings if there are none.
func (s *Service) join(ctx context.Context) (j *joining, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	// A gateway that has not switched must not depend on the settings' home. An empty database says nothing about the deployment.
	local, _, readErr := s.store.Local(ctx, settingsAccount)
	marked, err := s.store.IsMarked(ctx)
	if err := cmp.Or(readErr, err); err != nil || local.Version > 0 && !marked {
		return nil, err
	}
	if ready, err := s.store.IsJoined(ctx, joiningAccount); !ready {
		return nil, err
	}
	if ready, err := s.Balances.IsJoined(ctx); !ready {
		return nil, err
	}
	hasHistory, err := s.Balances.HasPayments(ctx)
	if err != nil {
		return nil, fmt.Errorf("look for earlier payments: %w", err)
	}
	defaults, err := parseSettings(`{"version":1,"zone":"UTC","channels":{}}`)
	if err != nil {
		return nil, err
	}
	err = retry(ctx, func() error {
		stored, err := s.store.Read(ctx, joiningAccount, settingsAccount)
		if err != nil {
			return err
		}
		if j, err = decode[*joining](stored[0]); err != nil || j != nil {
			return err
		}
		j = &joining{At: s.clock()}
		if hasHistory {
			j.BookFromMS = j.At.UnixMilli()
		}
		changes := []store.Change{s.write(joiningAccount, stored[0], j)}
		if stored[1].Version == 0 {
			changes = append(changes, s.write(settingsAccount, stored[1], defaults))
		}
		return s.store.Commit(ctx, changes...)
	})
	return j, err
}

func notJoined(what string) error {
	return conflict("not_joined", "", "%s require lockstep-participants payments in every region, and --upgrade-format for both of its participants", what)
}

func (s *Service) whenJoined(f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		if j, err := s.joined(r.Context()); j == nil {
			return nil, cmp.Or(err, notJoined("these routes"))
		}
		return f(r)
	}
}

// JoinedPaths are the routes that JoinedHandler adds to the balance API.
var JoinedPaths = append([]string{"/gateway/state", "/readyz"}, OperatorPaths...)

// JoinedHandler serves the balance API and its participant protocol, together with the operator routes.
func (s *Service) JoinedHandler() http.Handler {
	mux, balances, operator := http.NewServeMux(), s.Balances.Handler(), s.Handler()
	mux.Handle("/", balances)
	mux.Handle("/merchants/{id}/days", balances)
	mux.Handle("/gateway/state", http.StripPrefix("/gateway", operator))
	mux.Handle("GET /readyz", jsonapi.Route(s.Log, 0, func(r *http.Request) (any, error) {
		_, err := s.currentSettings(r.Context())
		// A load balancer may have to pass the coordinator's first check to this process.
		return "ok", forOperator(cmp.Or(storecheck.UnlessUnconfirmed(s.checkStores(r.Context())), err, s.store.Ping(r.Context()), s.checkWritable(r.Context())))
	}))
	for _, path := range OperatorPaths {
		if path != "/state" {
			mux.Handle(path, operator)
			mux.Handle(path+"/", operator)
		}
	}
	return mux
}
