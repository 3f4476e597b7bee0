package schedules

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// This file has the load of Schedule.Rate, which starts payments whether or not earlier ones have ended.

const (
	// MostInFlight bounds the unanswered payments. Further ones count as offered, and are not sent.
	MostInFlight = 48
	// OverloadFactor multiplies the rate and that bound during an overload.
	OverloadFactor = 10
	retryPause     = 250 * time.Millisecond
	// A wait above longWait is logged if it is the longest so far.
	longWait = 2 * time.Second
)

// LoadMeasures describe an open load.
type LoadMeasures struct {
	Offered, Paid int
	// Ran excludes the pauses in which the money is compared.
	Ran time.Duration
	// LongestWait is that of a payment sent during a rejoin or a failback, with its repeats.
	LongestWait time.Duration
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
	m.watchedSince = time.Time{}
	if on {
		m.watchedSince = time.Now()
	}
}

// addAttempt takes the time of the payment's first attempt, and reports whether its wait is the longest so far.
func (m *loadMeter) addAttempt(first time.Time, value history.Value) (isLongest bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value == history.Committed {
		m.measures.Paid++
	}
	waited := time.Since(first)
	isLongest = !m.watchedSince.IsZero() && first.After(m.watchedSince) && waited > m.measures.LongestWait
	if isLongest {
		m.measures.LongestWait = waited
	}
	return isLongest
}

func (m *loadMeter) addRun(began time.Time, rate int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ran := time.Since(began)
	m.measures.Ran += ran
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

// offer starts payments between random accounts until ctx ends.
func (p *player) offer(ctx context.Context, rate, mostInFlight int) {
	var payments sync.WaitGroup
	defer payments.Wait()
	began, room := time.Now(), make(chan struct{}, mostInFlight)
	defer p.meter.addRun(began, rate)
	random, all := rand.New(rand.NewPCG(p.Seed, 0)), p.d.All()
	for n := 0; bench.Sleep(ctx, time.Duration(n)*time.Second/time.Duration(rate)-time.Since(began)) == nil; n++ {
		select {
		case room <- struct{}{}:
		default:
			continue
		}
		from, to := all[random.IntN(len(all))], all[random.IntN(len(all))]
		o := p.newPayment(from.Accounts[random.IntN(accountsPerRegion)], to.Accounts[random.IntN(accountsPerRegion)], 1+random.Int64N(6))
		payments.Go(func() {
			if p.sendToBalancer(ctx, o) == history.Committed {
				p.count(paid)
				p.count(route(from.Name, to.Name))
			}
			<-room
		})
	}
}

// sendToBalancer repeats a request in the regions that are ready. It returns history.None only when ctx ends.
func (p *player) sendToBalancer(ctx context.Context, o *order) history.Value {
	for first := time.Now(); ; {
		regions := p.backends()
		value, err := p.attempt(ctx, p.outcome.Fault.Kind, o, regions[(int(o.amount)+len(o.Answers))%len(regions)], o.send)
		p.measure(ctx, o)
		if p.meter.addAttempt(first, value) && time.Since(first) > longWait {
			p.say("%s to %s has waited %.1f s since %s: %+v", o.Key, o.to, time.Since(first).Seconds(), first.UTC().Format("15:04:05.0"), o.Answers)
		}
		if err == nil || bench.Sleep(ctx, retryPause) != nil {
			return value
		}
	}
}
