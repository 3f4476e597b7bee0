package sidecar

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file carries plans out on an account. All of its changes commute, and only check depends on the file.

// state is an account's row. It omits zeros and empty texts, so adding a column changes no stored state.
type state struct {
	Columns map[string]int64            `json:"columns,omitempty"`
	Texts   map[string]replicated.Value `json:"texts,omitempty"`
	// Lock counts the open branches that replace a text.
	Lock int64 `json:"lock,omitempty"`
}

// payload is what the SDK stores of a call. The client's own fields were only the plan's input.
type payload struct {
	Plan plan `json:"lockstep_plan"`
}

func (s *state) add(deltas map[string]int64, sign int64) {
	for name, delta := range deltas {
		s.setInteger(name, s.Columns[name]+sign*delta)
	}
}

func (s *state) setInteger(name string, n int64) {
	if n == 0 {
		delete(s.Columns, name)
	} else {
		put(&s.Columns, name, n)
	}
}

func (s *state) setText(name string, v replicated.Value) {
	if v == "" {
		delete(s.Texts, name)
	} else {
		put(&s.Texts, name, v)
	}
}

func (p plan) locks() int64 { return min(1, int64(len(p.Replace))) }

func (s *state) try(p plan) {
	s.add(p.Try, 1)
	s.Lock += p.locks()
}

func (s *state) cancel(p plan) {
	s.add(p.Try, -1)
	s.Lock -= p.locks()
}

func (s *state) confirm(p plan) {
	s.add(p.Confirm, 1)
	s.Lock -= p.locks()
	for name, r := range p.Replace {
		v := s.Texts[name]
		v.Replace(r.From, r.To)
		s.setText(name, v)
	}
}

// rules are what a try must keep.
type rules struct {
	*Config
	// capacity is the greatest magnitude that a try lets each integer column reach. It leaves room for concurrent confirms.
	capacity map[string]int64
}

func (r rules) branch() replicated.Branch[state, payload] {
	return replicated.Branch[state, payload]{
		Effect: func(p payload) branch.Held {
			return branch.Held{Account: p.Plan.Account, Amount: p.Plan.Amount, Currency: p.Plan.Currency, Debit: p.Plan.Debit}
		},
		Check:   func(s state, p payload) error { return r.check(s, p.Plan) },
		Try:     func(s *state, p payload) { s.try(p.Plan) },
		Cancel:  func(s *state, p payload) { s.cancel(p.Plan) },
		Confirm: func(s *state, p payload) { s.confirm(p.Plan) },
	}
}

// closing requires global durability, because the erasure cannot be undone.
func (r rules) closing() replicated.Branch[state, payload] {
	b := r.branch()
	b.Closes, b.RequireGlobal = true, true
	b.Check = func(s state, _ payload) error {
		for _, name := range r.order {
			if r.Columns[name].Min != nil && s.Columns[name] != 0 {
				return fmt.Errorf("%w: %s is %d", barrier.Cause("account_not_empty"), name, s.Columns[name])
			}
		}
		return nil
	}
	return b
}

func (r rules) erase(s *state) {
	maps.DeleteFunc(s.Texts, func(name string, _ replicated.Value) bool { return r.Columns[name].Personal })
}

// check decides a try. A column that is beyond its bound, as a failover can leave it, may still move back.
func (r rules) check(s state, p plan) error {
	if p.Refuse != "" {
		return errors.New(p.Refuse)
	}
	if err := r.checkKnown(p); err != nil {
		return err
	}
	for _, name := range r.order {
		col, try := r.Columns[name], p.Try[name]
		tried := s.Columns[name] + try
		confirmed := tried + p.Confirm[name]
		switch {
		case try < 0 && col.Min != nil && tried < int64(*col.Min):
			return fmt.Errorf("%w: %s would be %d, and its min is %d", barrier.Cause("below_min"), name, tried, *col.Min)
		case try > 0 && col.Max != nil && tried > int64(*col.Max):
			return fmt.Errorf("%w: %s would be %d, and its max is %d", barrier.Cause("above_max"), name, tried, *col.Max)
		case (try != 0 || p.Confirm[name] != 0) && max(tried, -tried, confirmed, -confirmed) > max(r.capacity[name], s.Columns[name], -s.Columns[name]):
			return fmt.Errorf("column_full: %s would be too large for its type", name)
		}
	}
	return checkTexts(s, p)
}

// checkKnown refuses a plan from a region whose file has further columns, instead of holding what could not be stored.
func (r rules) checkKnown(p plan) error {
	return errors.Join(r.checkDeltas("try", p.Try), r.checkDeltas("confirm", p.Confirm), r.checkTexts(p), r.checkAppend(p.Append))
}

// checkTexts admits one replacement at a time. Its confirm therefore replaces the text that its try has found.
func checkTexts(s state, p plan) error {
	for _, name := range slices.Sorted(maps.Keys(p.Require)) {
		if text, settled := s.Texts[name].Text(); !settled || text != p.Require[name] {
			return fmt.Errorf("other_value: %s is not %q", name, p.Require[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.Replace)) {
		if from := p.Replace[name].From; !s.Texts[name].Is(from) {
			return fmt.Errorf("other_value: %s is not %q", name, from)
		}
	}
	if s.Lock > 0 && len(p.Replace)+len(p.Require) > 0 {
		return errors.New("locked: another transaction is replacing a value of this account")
	}
	return nil
}

// violations describes what only a failover under the policy allow or limit can leave.
func (r rules) violations(s state) (all []string) {
	for _, name := range r.order {
		col, n := r.Columns[name], s.Columns[name]
		switch _, settled := s.Texts[name].Text(); {
		case col.Min != nil && n < int64(*col.Min), col.Max != nil && n > int64(*col.Max):
			all = append(all, fmt.Sprintf("%s is %d, which is beyond its bound", name, n))
		case !settled:
			all = append(all, fmt.Sprintf("%s was replaced twice: %s", name, s.Texts[name]))
		}
	}
	return all
}
