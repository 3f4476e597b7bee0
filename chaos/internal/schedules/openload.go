package schedules

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the load of Schedule.Rate and of timelines, which starts requests whether or not earlier ones have ended.

const (
	// InFlightSeconds times the rate bounds the unanswered requests. Further ones count as late, and are not sent.
	InFlightSeconds = 4
	// OverloadFactor multiplies the rate during an overload.
	OverloadFactor   = 10
	overloadInFlight = 480
	retryPause       = 250 * time.Millisecond
	// The benchmark logs a wait above longWait if it is the longest so far.
	longWait = 2 * time.Second
)

// openRoutes take turns. Each payment is later refunded or reversed.
var openRoutes = []protocol{payment, deposit, refund, topUp, bill, payment, withdrawal, reversal, cardSale, accountOpening}

// openRate returns the scenario's requests a second, or 0 if it has clients instead. A timeline's default is one for each of openRoutes.
func (p *player) openRate() int {
	if p.Rate == 0 && len(p.outcome.Fault.events()) > 0 {
		return len(openRoutes)
	}
	return p.Rate
}

// LoadMeasures describe an open load.
type LoadMeasures struct {
	Offered, Answered int
	// Ran excludes the pauses in which the money is compared.
	Ran time.Duration
	// LongestWait is that of a request sent during a drain or a failback, with its repeats. Failed counts those that had to be repeated.
	LongestWait time.Duration
	Failed      int
	// Refused counts those of Failed that got an error from the service. The others outlasted the client's patience, as some do without a move.
	Refused int
}

type loadMeter struct {
	mu       sync.Mutex
	measures LoadMeasures
	// watchedSince is zero while waits do not count.
	watchedSince time.Time
}

func (m *loadMeter) watchWaits(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !on {
		m.watchedSince = time.Time{}
	} else if m.watchedSince.IsZero() {
		m.watchedSince = time.Now()
	}
}

// addAttempt takes the time of the request's first attempt, and reports whether its wait is the longest so far.
func (m *loadMeter) addAttempt(first time.Time, o *order, isRefused bool) (isLongest bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isAnswered := o.Answers[len(o.Answers)-1].Value != history.None
	if isAnswered {
		m.measures.Answered++
	}
	if m.watchedSince.IsZero() || first.Before(m.watchedSince) {
		return false
	}
	if !isAnswered && len(o.Answers) == 1 {
		m.measures.Failed++
		if isRefused {
			m.measures.Refused++
		}
	}
	waited := time.Since(first)
	isLongest = waited > m.measures.LongestWait
	if isLongest {
		m.measures.LongestWait = waited
	}
	return isLongest
}

// addRun counts a load's time only if it is not an overload, which runs beside another.
func (m *loadMeter) addRun(began time.Time, rate int, isOverload bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ran := time.Since(began)
	if !isOverload {
		m.measures.Ran += ran
	}
	m.measures.Offered += int(ran.Seconds() * float64(rate))
}

// take returns the measures and resets the meter.
func (m *loadMeter) take() LoadMeasures {
	m.mu.Lock()
	defer m.mu.Unlock()
	measures := m.measures
	m.measures, m.watchedSince = LoadMeasures{}, time.Time{}
	return measures
}

// offer starts requests between random accounts until ctx ends.
func (p *player) offer(ctx context.Context, rate, mostInFlight int) {
	var requests sync.WaitGroup
	defer requests.Wait()
	began, room, returnable := time.Now(), make(chan struct{}, mostInFlight), make(chan *order, mostInFlight)
	defer p.meter.addRun(began, rate, rate > p.openRate())
	random, all := rand.New(rand.NewPCG(p.Seed, 0)), p.d.All()
	payments := 0
	for n := 0; bench.Sleep(ctx, time.Duration(n)*time.Second/time.Duration(rate)-time.Since(began)) == nil; n++ {
		kind := openRoutes[n%len(openRoutes)]
		select {
		case room <- struct{}{}:
		default:
			p.service.noteSkipped(kind.name)
			continue
		}
		from, to := all[random.IntN(len(all))], all[random.IntN(len(all))]
		if kind.name == payment.name { // They take turns through the pairs of regions, because each scenario waits for all pairs.
			from, to = all[payments%len(all)], all[payments/len(all)%len(all)]
			payments++
		}
		o := p.newOpenOrder(random, kind, from, to, returnable)
		requests.Go(func() {
			defer func() { <-room }()
			if p.sendToBalancer(ctx, o) != history.Committed {
				return
			}
			p.count(countOf(o.protocol))
			if o.name == payment.name {
				p.count(route(from.Name, to.Name))
				select {
				case returnable <- o:
				default:
				}
			}
		})
	}
}

// newOpenOrder makes a payment in place of a refund or a reversal if no payment is returnable.
func (p *player) newOpenOrder(random *rand.Rand, kind protocol, from, to *proc.Region, returnable <-chan *order) *order {
	switch kind.name {
	case accountOpening.name:
		return p.newOpening(p.indexOf(from.Name))
	case refund.name, reversal.name:
		select {
		case paid := <-returnable:
			return p.newReturn(kind, paid, paid.amount)
		default:
			kind = payment
		}
	}
	return p.newOrder(kind, from.Accounts[random.IntN(accountsPerRegion)], to.Accounts[random.IntN(accountsPerRegion)], 1+random.Int64N(6))
}

// sendToBalancer repeats a request in the regions that are ready. It returns history.None only when ctx ends.
func (p *player) sendToBalancer(ctx context.Context, o *order) history.Value {
	defer p.service.noteRequest(o.name)()
	for first := time.Now(); ; {
		regions := p.backends()
		value, err := p.attempt(ctx, p.outcome.Fault.Kind, o, regions[(int(o.amount)+len(o.Answers))%len(regions)], o.send)
		if ctx.Err() != nil {
			return value
		}
		p.measure(ctx, o)
		p.count(Attempts)
		if err != nil {
			p.count(Unanswered)
		}
		if p.Rate == 0 { // The benchmark's load may exceed what the machine can serve.
			p.countWatched(err != nil)
		}
		isSlow := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, checkout.ErrPending)
		if err != nil && !isSlow && p.Rate > 0 {
			p.say("%s was answered with an error at %s: %v", o.Key, time.Now().UTC().Format("15:04:05.0"), err)
		}
		if isLongest := p.meter.addAttempt(first, o, !isSlow); isLongest && p.Rate > 0 && time.Since(first) > longWait {
			p.say("%s to %s has waited %.1f s since %s: %+v", o.Key, o.to, time.Since(first).Seconds(), first.UTC().Format("15:04:05.0"), o.Answers)
		}
		if err == nil || bench.Sleep(ctx, retryPause) != nil {
			return value
		}
	}
}
