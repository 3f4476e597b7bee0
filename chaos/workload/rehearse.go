package workload

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/requests"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// Rehearsal sends a topology's requests one at a time, before the load.
type Rehearsal struct {
	Seed uint64
	// Limit bounds the wait for one decision.
	Limit time.Duration
	// Decided is called after each decision. hasEnded reports whether all branches have been confirmed or cancelled.
	Decided func(op *history.Op, hasEnded func() (bool, error)) error
}

// Rehearse runs until every request has been cancelled once and has committed once.
func (q *Requests) Rehearse(ctx context.Context, log *history.Log, r Rehearsal) error {
	load, err := Start(ctx, q.d, log, Options{Seed: r.Seed, Requests: q, Timeout: r.Limit / 2, TryLimit: r.Limit / 4, RetryLimit: 2})
	defer load.Stop()
	if err != nil {
		return fmt.Errorf("start the rehearsal's client: %w", err)
	}
	s := &lane{Load: load, id: log.Client()}
	sent, wasCancelled := 0, map[string]bool{}
	send := func(instance *requests.Instance, p Operation) (refusal string, err error) {
		sent++
		q.fill(&p, instance, fmt.Sprintf("%d-rehearsal-%d", r.Seed, sent))
		p.Request.Rehearsal = true
		return s.rehearse(ctx, &p, r)
	}
	payer := q.d.Regions[0].Accounts[0]
	payee := q.d.Alike(payer, q.d.Regions[1].Accounts)[0]
	return q.generator.Rehearse(rand.New(rand.NewPCG(r.Seed, math.MaxUint64)), func(instance *requests.Instance) (string, error) {
		if name := instance.Request.Name; !wasCancelled[name] {
			wasCancelled[name] = true
			if _, err := send(instance, Operation{From: payer, To: payee, Amount: overdraft}); err != nil {
				return "", err
			}
		}
		return send(instance, Operation{})
	})
}

// rehearse repeats an Execute until it has an outcome. refusal is empty for a commit.
func (s *lane) rehearse(ctx context.Context, p *Operation, r Rehearsal) (refusal string, _ error) {
	asking, cancel := context.WithTimeout(ctx, r.Limit)
	defer cancel()
	op, c := s.log.Begin(s.op(p)), s.client(p)
	state, err := c.Execute(asking, s.tx(p), client.Decided)
	for client.Retryable(err) && delay.Wait(asking, 200*time.Millisecond) {
		state, err = c.Execute(asking, s.tx(p), client.Decided)
	}
	switch s.end(op, state, err) {
	case history.Unknown:
		return "", fmt.Errorf("request %s got no outcome within %v: %w; it had %s", p.Request.Name, r.Limit, err, payloads(p.Request))
	case history.Fail:
		return fmt.Sprintf("%v; it had %s", err, payloads(p.Request)), nil
	case history.OK:
	}
	if !state.Committed() {
		refusal = fmt.Sprintf("aborted: %s; it had %s", strings.TrimSpace(state.Reason), payloads(p.Request))
	}
	return refusal, r.Decided(op, func() (bool, error) {
		asking, cancel := context.WithTimeout(ctx, r.Limit)
		defer cancel()
		state, err := c.Get(asking, p.Gid)
		return err == nil && state.Ended(), err
	})
}

func payloads(request *history.Request) string {
	var all []string
	for _, b := range request.Branches {
		all = append(all, "branch "+b.ID+" "+b.Payload)
	}
	return strings.Join(all, ", ")
}
