// Package accountread serves lockstep.v1.Accounts. It forwards reads to a replicated participant in each account's home region.
package accountread

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/batching"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	maxAccounts    = batching.MaxKeys
	maxAnswerBytes = 3 << 20 // below gRPC's default message limit
	regionTimeout  = 2 * time.Second
	recentlyHeard  = 2 * time.Second // The arbiter is asked every second.
)

// Server implements apipb.AccountsServer. The zero value serves a coordinator without regions.
type Server struct {
	apipb.UnimplementedAccountsServer
	// MayRead reports whether the caller may read a participant's accounts. Nil admits all.
	MayRead func(context.Context, *registry.Participant) bool
	// Owners and Participants return nil until the arbiter has answered.
	Owners       func() *slot.Map
	Participants func() *registry.Table
	RegionName   func(index int) string
	HTTP         *http.Client
	// ConfirmOwners is place.Place.ConfirmOwners. It may be nil.
	ConfirmOwners func(ctx context.Context, owners *slot.Map, slots ...int) error
	// MayBeDeposed fails a read without accounts, which is the participants' readiness probe. It may be nil.
	MayBeDeposed func() bool
	// Heard returns when the arbiter last answered, in Unix milliseconds. If it is nil, no read is provisional.
	Heard func() int64
	// Count, unless nil, gets the result of each read in a region. A caller that leaves at once is not counted.
	Count func(database, region string, took time.Duration, err error)
	// MoveWait is how long a read waits under --survive region for accounts that are moving, and for confirms.
	MoveWait time.Duration
	// Do is engine.Runner.Do. If it is nil, a read does not wait for confirms.
	Do func(context.Context, engine.Request) (engine.Reply, error)

	mergers   sync.Map // endpoint to *batching.Merger
	adopted   sync.Map // endpoint to *homeEpochs
	homeReads singleflight.Group
}

// Read implements apipb.AccountsServer.
func (s *Server) Read(ctx context.Context, in *apipb.ReadRequest) (*apipb.ReadReply, error) {
	if s.Owners == nil {
		return nil, status.Error(codes.FailedPrecondition, "this coordinator has no regions; start it with --regions-file")
	}
	if n := len(in.GetAccounts()); n > maxAccounts {
		return nil, status.Errorf(codes.InvalidArgument, "accounts: %d exceeds the limit of %d", n, maxAccounts)
	}
	table := s.Participants()
	if s.Owners() == nil || table == nil {
		return nil, status.Error(codes.Unavailable, "the coordinator has not reached the arbiter yet")
	}
	if len(in.GetAccounts()) == 0 && s.MayBeDeposed != nil && s.MayBeDeposed() {
		return nil, status.Error(codes.Unavailable, "this region may have been failed over, and the arbiter does not answer")
	}
	participant := table.Named(in.GetParticipant())
	if participant == nil || participant.EffectivePlacement() != registry.Replicated {
		return nil, status.Errorf(codes.NotFound, "%.64q is not a replicated participant; register it with lockstep participant set", in.GetParticipant())
	}
	if s.MayRead != nil && !s.MayRead(ctx, participant) {
		return nil, status.Errorf(codes.PermissionDenied, "the caller's tenant may not read these accounts; list it with lockstep participant set %s --tenant", participant.Name)
	}
	r, _ := s.readCommitted(ctx, in, participant)
	return &apipb.ReadReply{Values: r.values}, nil
}

func (s *Server) readOnce(ctx context.Context, in *apipb.ReadRequest, participant *registry.Participant) reading {
	r := reading{participant: participant, owners: s.Owners()}
	s.readAt(ctx, in, &r)
	if !in.GetProvisional() || !s.maySkipConfirmation(r.values) {
		r.unconfirmed = s.confirm(ctx, r.owners, r.values)
		return r
	}
	for _, v := range r.values {
		v.Provisional = true
	}
	return r
}

// readAt completes a reading from the regions that its owners name. A region's failure is in its values.
func (s *Server) readAt(ctx context.Context, in *apipb.ReadRequest, r *reading) {
	participant, owners := r.participant, r.owners
	r.values = s.route(in, owners)
	r.answers = map[string]*homeAnswer{}
	byRegion := map[string][]*apipb.AccountValue{}
	for _, v := range r.values {
		v.Format = uint32(participant.Format)
		byRegion[v.Region] = append(byRegion[v.Region], v)
	}
	var wg sync.WaitGroup
	var arriving atomic.Bool
	for region, values := range byRegion {
		answer := &homeAnswer{}
		r.answers[region] = answer
		wg.Go(func() {
			began := time.Now()
			var err error
			if in.GetEveryRegion() {
				err = s.requireAdopted(ctx, participant, region, owners)
			}
			if errors.Is(err, errArriving) {
				arriving.Store(true)
			}
			if err == nil {
				answer.accounts, err = s.fetch(ctx, participant.Endpoints[region], values)
			}
			answer.err = err
			if took := time.Since(began); s.Count != nil && (ctx.Err() == nil || took > regionTimeout/2) {
				s.Count(participant.DatabaseOf(slot.Of(values[0].GetAccount())).Name, region, took, err)
			}
			if err != nil {
				for _, v := range values {
					v.Error = strings.ToValidUTF8(err.Error(), "?")
				}
			}
		})
	}
	wg.Wait()
	r.isArriving = arriving.Load()
}

// maySkipConfirmation has no part in safety. A region that has lost the arbiter confirms, so that its clients fail before they hold money.
func (s *Server) maySkipConfirmation(values []*apipb.AccountValue) bool {
	needsConfirmation := func(v *apipb.AccountValue) bool { return !v.Survives || v.Error != "" || len(v.Value) == 0 }
	return s.Heard != nil && time.Since(time.UnixMilli(s.Heard())) < recentlyHeard && !slices.ContainsFunc(values, needsConfirmation)
}

// confirm fails if a value may come from a deposed region. A failover promotes no account before it has taken all of that
// region's slots, so any one of them shows it.
func (s *Server) confirm(ctx context.Context, owners *slot.Map, values []*apipb.AccountValue) error {
	if s.ConfirmOwners == nil {
		return nil
	}
	var slots []int
	for _, v := range values {
		n := slot.Of(v.Account)
		if owners[n].Region != v.Region {
			n = slices.IndexFunc(owners[:], func(o slot.Owner) bool { return o.Region == v.Region })
		}
		slots = append(slots, n)
	}
	return s.ConfirmOwners(ctx, owners, slots...)
}

// route returns an empty value for each account and region to ask.
func (s *Server) route(in *apipb.ReadRequest, owners *slot.Map) (values []*apipb.AccountValue) {
	var distinct []slot.Owner
	if in.GetEveryRegion() {
		distinct = distinctOwners(owners)
	}
	for _, account := range in.GetAccounts() {
		candidates := distinct
		if !in.GetEveryRegion() {
			candidates = owners[slot.Of(account):][:1]
		}
		byRegion := map[string]*apipb.AccountValue{}
		for _, owner := range candidates {
			v := byRegion[owner.Region]
			if v == nil {
				v = &apipb.AccountValue{Account: account, Region: owner.Region}
				byRegion[owner.Region], values = v, append(values, v)
			}
			if !in.GetEveryRegion() {
				v.Epoch = int64(owner.Epoch)
				v.Survives = owner.Strict
			}
			if owner.MayLackCommits() {
				v.FailedRegion = s.RegionName(owner.Lost.Region())
				v.Blocked = v.Blocked || owner.Risk.Policy == slot.Block
			}
		}
	}
	return values
}

// distinctOwners returns one owner for each combination of the fields that route reports for a whole region.
func distinctOwners(owners *slot.Map) (distinct []slot.Owner) {
	for _, o := range owners {
		if !slices.ContainsFunc(distinct, func(d slot.Owner) bool {
			return d.Region == o.Region && d.Lost == o.Lost && d.Risk.Policy == o.Risk.Policy && d.MayLackCommits() == o.MayLackCommits()
		}) {
			distinct = append(distinct, o)
		}
	}
	return distinct
}
