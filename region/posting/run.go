package posting

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
)

const requestsAtOnce = 16

// Runner carries out decisions. Every method is safe to repeat, and to run beside the engine or another runner.
type Runner struct {
	// HTTP reaches the participants' routes.
	HTTP *http.Client
	// Invoker sends branch calls. Without one they go through HTTP, and need absolute addresses.
	Invoker engine.Invoker
}

// Run inspects the records, sends what they lack, and reads the result back. nil means that every record has reached its goal.
// The purpose is Repair or Overrule. A record without an endpoint is sent as by Send.
func (r Runner) Run(ctx context.Context, records []Record, purpose Purpose) error {
	evidence, err := r.Inspect(ctx, records)
	if err != nil {
		return err
	}
	return r.Post(ctx, records, evidence, purpose)
}

// Post is Run for records that Inspect has just read. It sends nothing if any record has a reason to stop.
// It makes all tries before the first confirm, follows the order of Compare, and ends at the first failure.
func (r Runner) Post(ctx context.Context, records []Record, evidence []Evidence, purpose Purpose) error {
	type step struct {
		*Record
		Decision
	}
	var todo []step
	for i := range records {
		switch d := Decide(records[i], evidence[i], purpose); {
		case d.Stop != "":
			return &Stop{d.Stop, &records[i]}
		case !d.Done():
			todo = append(todo, step{&records[i], d})
		}
	}
	if len(todo) == 0 {
		return nil
	}
	if err := r.RequirePostedPlans(ctx, records, evidence); err != nil {
		return err
	}
	if todo[0].Tx.Mode != txn.ModeSaga { // Its actions keep their order.
		slices.SortStableFunc(todo, func(a, b step) int { return Compare(a.Record, b.Record) })
	}
	for _, s := range todo {
		if err := r.prepare(ctx, s.Record, s.Decision); err != nil {
			return fmt.Errorf("%s: %w", s.Record, err)
		}
	}
	for _, s := range todo {
		if err := r.Call(ctx, s.Calls[len(s.Calls)-1]); err != nil {
			return fmt.Errorf("%s: %w", s.Record, err)
		}
	}
	return r.Verify(ctx, slices.DeleteFunc(slices.Clone(records), func(record Record) bool { return record.Endpoint == "" }))
}

// prepare makes all requests of a decision but the last.
func (r Runner) prepare(ctx context.Context, record *Record, d Decision) error {
	if d.Reopen {
		err := r.client(record.Endpoint).Post(ctx, protocol.Reopen, map[string]any{"gid": record.Tx.Gid, "branch": record.Branch.ID, "epoch": record.Epoch}, nil)
		if protocol.HasStatus(err, http.StatusNotFound, http.StatusConflict) {
			return fmt.Errorf("%w: %w", &Stop{NotReopened, record}, err)
		} else if err != nil {
			return err
		}
	}
	for _, c := range d.Calls[:len(d.Calls)-1] {
		if err := r.Call(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// Verify fails unless an inspection proves that every record has reached its goal.
func (r Runner) Verify(ctx context.Context, records []Record) error {
	evidence, err := r.Inspect(ctx, records)
	if err != nil {
		return fmt.Errorf("verify %w", err)
	}
	for i := range records {
		switch d := Decide(records[i], evidence[i], Overrule); {
		case d.Reopen:
			return &Stop{StillCancelled, &records[i]}
		case d.Stop != "":
			return &Stop{d.Stop, &records[i]}
		case !d.Done():
			return &Stop{StillMissing, &records[i]}
		}
	}
	return nil
}

// Send makes a record's calls without an inspection.
func (r Runner) Send(ctx context.Context, record Record, purpose Purpose) error {
	d := Decide(record, Evidence{}, purpose)
	if d.Stop != "" {
		return &Stop{d.Stop, &record}
	}
	for _, c := range d.Calls {
		if err := r.Call(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", &record, err)
		}
	}
	return nil
}

// Inspect returns the evidence for each record. That of a record without an endpoint is empty.
//
// It asks all databases at once. A caller that times out keeps its postings but repeats its inspections,
// so inspections that took a round trip each could keep it from ever finishing.
func (r Runner) Inspect(ctx context.Context, records []Record) ([]Evidence, error) {
	byEndpoint := map[string][]int{}
	for i := range records {
		if endpoint := records[i].Endpoint; endpoint != "" {
			byEndpoint[endpoint] = append(byEndpoint[endpoint], i)
		}
	}
	evidence := make([]Evidence, len(records))
	var group errgroup.Group
	group.SetLimit(requestsAtOnce)
	for endpoint, indexes := range byEndpoint {
		group.Go(func() error {
			keys, inspect := make([]protocol.BranchKey, len(indexes)), r.client(endpoint).Inspect
			for k, i := range indexes {
				keys[k] = protocol.BranchKey{Gid: string(records[i].Tx.Gid), Branch: string(records[i].Branch.ID)}
				if records[i].Apply != "" {
					inspect = r.client(endpoint).InspectWithProof
				}
			}
			found, err := inspect(ctx, keys)
			if protocol.HasStatus(err, http.StatusNotFound) {
				return fmt.Errorf("%w: %w", &Stop{Uninspectable, &records[indexes[0]]}, err)
			} else if err != nil {
				return fmt.Errorf("%s: %w", &records[indexes[0]], err)
			}
			for k, i := range indexes {
				evidence[i].Found = &found[k]
			}
			return nil
		})
	}
	return evidence, group.Wait()
}

// Describe sets the effects of the records whose homes report them. A branch that its participant does not describe is ordered like a credit.
func (r Runner) Describe(ctx context.Context, records []Record) error {
	var group errgroup.Group
	group.SetLimit(requestsAtOnce)
	for i := range records {
		home := &records[i]
		if !home.Home || home.Endpoint == "" || home.Path == txn.SettlePath || !registry.IsHTTP(home.Endpoint) {
			continue
		}
		group.Go(func() error {
			effects, err := r.client(home.Endpoint).Effects(ctx, home.Path, home.Branch.Payload)
			if errors.Is(err, protocol.ErrNotDescribed) || protocol.HasStatus(err, http.StatusBadRequest, http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented) {
				return nil
			} else if err != nil {
				return fmt.Errorf("describe branch %s at %s in %s: %w", home.Branch.ID, home.Participant, home.Region, err)
			}
			for k := range records {
				if records[k].Branch == home.Branch {
					records[k].Effects = effects
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// RequirePostedPlans repeats the hold of each planned branch that its home has posted. That changes nothing, but stops with
// OtherPlan if the record is a repeat which was planned anew, or if such a repeat has been posted.
func (r Runner) RequirePostedPlans(ctx context.Context, records []Record, evidence []Evidence) error {
	for i, record := range records {
		if found := evidence[i].Found; found == nil || !found.Posted() || !record.Home || record.Apply == "" || !plans.Has(record.Branch.Payload) {
			continue
		}
		record.Goal = Held
		err := Runner{HTTP: r.HTTP}.Send(ctx, record, Repair) // An invoker does not report the cause of a failure.
		if status, ok := errors.AsType[*protocol.StatusError](err); ok && status.Cause() == protocol.CausePlanConflict {
			return &Stop{OtherPlan, &records[i]}
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (r Runner) client(endpoint string) protocol.Client {
	return protocol.Client{HTTP: r.HTTP, Endpoint: endpoint}
}
