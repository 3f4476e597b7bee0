package server

import (
	"context"
	"errors"
	"net/url"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/callcount"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file counts the calls and probes by which --survive region judges the regions.

// partCounter turns calls into survival.Parts.
type partCounter struct {
	callcount.Counter
	s *Server
	// causes has the survival.Cause of each local participant's last probe, by callcount.Key.
	causes sync.Map
}

func (p *partCounter) storeKey(name string) callcount.Key {
	return callcount.Key{Kind: survival.Store, Region: p.s.cfg.Region, Name: name}
}

// participantKey is false unless the participant is replicated, because a failover would not help any other.
func (p *partCounter) participantKey(name, region string) (callcount.Key, bool) {
	key := callcount.Key{Kind: survival.Participant, Region: region, Name: name}
	table := p.s.regions.place.Registry().Table()
	if table == nil {
		return key, false
	}
	part := table.Named(name)
	return key, part != nil && part.EffectivePlacement() == registry.Replicated
}

func outcomeOf(err error) callcount.Outcome {
	switch {
	case err == nil:
		return callcount.Succeeded
	case errors.Is(err, context.Canceled):
		return callcount.Neutral
	}
	return callcount.Failed
}

// watchCall is invoke.Config.Watch.
func (p *partCounter) watchCall(c *engine.Call) func(engine.CallResult) {
	table := p.s.regions.place.Registry().Table()
	if c.Attempt != 1 || table == nil || table.Named(c.Participant) == nil {
		return nil
	}
	key, isCounted := p.participantKey(table.Named(c.Participant).DatabaseOf(c.AccountSlot).Name, p.s.homeOf(c.AccountSlot))
	if !isCounted {
		return nil
	}
	call := p.Begin(key)
	return func(result engine.CallResult) { call.End(outcomeOfCall(result)) }
}

func outcomeOfCall(result engine.CallResult) callcount.Outcome {
	switch {
	case result.Unanswered:
		return callcount.Failed
	// A client can provoke an error in every region, so only the probes judge a participant that answers with one.
	case result.Outcome == txn.Unknown, result.Outcome == txn.Stale, result.Outcome == txn.Deferred:
		return callcount.Neutral
	}
	return callcount.Succeeded
}

// watchDelivery is place.Config.WatchDelivery.
func (p *partCounter) watchDelivery(participant, region string) func(error) {
	call := p.BeginProbe(callcount.Key{Kind: survival.Participant, Region: region, Name: participant})
	return func(err error) { call.End(outcomeOf(err)) }
}

func (p *partCounter) noteRead(database, home string, took time.Duration, err error) {
	if key, isCounted := p.participantKey(database, home); isCounted {
		p.Note(key, took, outcomeOfRead(err))
	}
}

func outcomeOfRead(err error) callcount.Outcome {
	if _, isUnanswered := errors.AsType[*url.Error](err); err == nil || isUnanswered {
		return outcomeOf(err)
	}
	return callcount.Neutral
}

// watchProbe counts a probe of a participant in this region, whose result is nil if it was cancelled. A fault that a failover would not cure is no failure.
func (p *partCounter) watchProbe(database string) func(*health.Component) {
	key, isCounted := p.participantKey(database, p.s.cfg.Region)
	if !isCounted {
		return func(*health.Component) {}
	}
	call := p.BeginProbe(key)
	return func(c *health.Component) {
		if c == nil {
			call.End(callcount.Neutral)
			return
		}
		cause, outcome := judgeProbe(c)
		p.causes.Store(key, cause)
		call.End(outcome)
	}
}

func judgeProbe(c *health.Component) (survival.Cause, callcount.Outcome) {
	switch {
	case c.HasTimedOut:
		return survival.TimedOut, callcount.Failed
	case !c.NeedsFailover():
		return survival.Works, callcount.Succeeded
	case c.Store != "":
		return survival.Outdated, callcount.Failed
	}
	return survival.Down, callcount.Failed
}

// callWatch returns invoke.Config.Watch.
func (s *Server) callWatch() func(*engine.Call) func(engine.CallResult) {
	if !s.cfg.SurvivesRegion() {
		return nil
	}
	return s.regions.parts.watchCall
}

// countStoreProbe runs any probe, and counts one of etcd or the journal.
func (s *Server) countStoreProbe(target health.Target, run func() error) error {
	if s.regions == nil || target.Kind != health.Etcd && target.Kind != health.Journal {
		return run()
	}
	call := s.regions.parts.BeginProbe(s.regions.parts.storeKey(health.Component{Kind: target.Kind, Name: target.Name}.Key()))
	err := run()
	call.End(outcomeOf(err))
	return err
}

// countedKV counts the transactions of the arbiter's client. They show a slow link to the third site.
type countedKV struct {
	clientv3.KV
	counter *partCounter
}

// Txn implements clientv3.KV.
func (kv countedKV) Txn(ctx context.Context) clientv3.Txn {
	return &countedTxn{kv.KV.Txn(ctx), kv.counter}
}

type countedTxn struct {
	txn     clientv3.Txn
	counter *partCounter
}

func (t *countedTxn) If(cs ...clientv3.Cmp) clientv3.Txn   { t.txn = t.txn.If(cs...); return t }
func (t *countedTxn) Then(ops ...clientv3.Op) clientv3.Txn { t.txn = t.txn.Then(ops...); return t }
func (t *countedTxn) Else(ops ...clientv3.Op) clientv3.Txn { t.txn = t.txn.Else(ops...); return t }

func (t *countedTxn) Commit() (*clientv3.TxnResponse, error) {
	call := t.counter.BeginProbe(t.counter.storeKey(string(health.Arbiter)))
	response, err := t.txn.Commit()
	if err == nil || services.Unavailable(err) {
		call.End(outcomeOf(err))
	} else {
		call.End(callcount.Neutral)
	}
	return response, err
}

// observe returns survival.Report.Parts and Usage.
func (p *partCounter) observe() ([]survival.Part, map[string]int) {
	parts := p.Parts()
	store := func(name string) *survival.Part {
		key := p.storeKey(name)
		i := slices.IndexFunc(parts, func(part survival.Part) bool { return part.Kind == key.Kind && part.Name == name })
		if i < 0 {
			i = len(parts)
			parts = append(parts, survival.Part{Kind: key.Kind, Region: key.Region, Name: name})
		}
		return &parts[i]
	}
	failing := p.s.failing()
	for _, m := range p.s.monitors {
		if m.target.Kind == health.Kafka { // Without it, the regions fetch events from each other.
			continue
		}
		switch part := store(m.Name); {
		case failing[m.Name] == "":
		case errors.Is(m.Err(0), health.ErrStarting):
			part.Cause = survival.Starting
		case part.Late > 0 && part.Failed == 0:
			part.Cause = survival.TimedOut
		default:
			part.Cause = survival.Down
		}
	}
	for _, cluster := range p.s.failingShards() {
		store(cluster.Key()).Cause = survival.Unattended
	}
	for i, part := range parts {
		if cause, isProbed := p.causes.Load(callcount.Key{Kind: part.Kind, Region: part.Region, Name: part.Name}); isProbed {
			parts[i].Cause = cause.(survival.Cause)
			parts[i].Spared = ownDatabases{p.s}.isSpared(part.Name)
			parts[i].LacksData = ownDatabases{p.s}.lacksData(part.Name)
		}
	}
	if p.s.regions.mayBeOutdated.Load() {
		store(string(health.Journal)).Cause = survival.Outdated
	}
	return parts, p.Usage()
}
