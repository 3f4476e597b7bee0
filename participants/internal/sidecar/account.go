package sidecar

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file carries plans out on an account. All of its changes commute, and only check depends on the file.

// state is an account, with its columns by their keys. It omits zeros and empty texts, so adding a column changes no stored state.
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

// lockKey stands for Lock where the lock column is treated as a counter.
const lockKey = keyMark + "lock"

func (s *state) integer(key string) int64 {
	if key == lockKey {
		return s.Lock
	}
	return s.Columns[key]
}

func (s *state) setInteger(name string, n int64) {
	if name == lockKey {
		s.Lock = n
	} else if n == 0 {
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

// The causes of refusals that a repeat may overcome.
const (
	errOtherValue = barrier.Cause("other_value")
	errLocked     = barrier.Cause("locked")
)

// planBranch returns a branch that carries out the plan in its payload.
func planBranch(check func(state, payload) error) replicated.Branch[state, payload] {
	return replicated.Branch[state, payload]{
		Effect: func(p payload) branch.Held {
			return branch.Held{Account: p.Plan.Account, Amount: p.Plan.Amount, Currency: p.Plan.Currency, Debit: p.Plan.Debit}
		},
		Check:   check,
		Try:     func(s *state, p payload) { s.try(p.Plan) },
		Cancel:  func(s *state, p payload) { s.cancel(p.Plan) },
		Confirm: func(s *state, p payload) { s.confirm(p.Plan) },
	}
}

func (t *table) branch(name string) replicated.Branch[state, payload] {
	b := planBranch(func(s state, p payload) error {
		if name == closeBranch {
			return t.layout.Load().checkClosing(s)
		}
		return t.layout.Load().checkTry(s, p.Plan)
	})
	b.Closes = name == closeBranch
	b.RequireGlobal = slices.Contains(builtinBranches, name)
	return b
}

func (l *layout) checkClosing(s state) error {
	if l.closingError != nil {
		return fmt.Errorf("%w: %w", errRejected, l.closingError)
	}
	for _, col := range l.columns {
		switch n := s.Columns[col.key]; {
		case col.Min != nil && n != 0:
			return fmt.Errorf("%w: %s is %s", barrier.Cause("account_not_empty"), col.name, col.format(n))
		case (col.Min != nil || col.Personal) && col.isStored() && !col.isAdopted(s):
			return col.notAdopted()
		}
	}
	return nil
}

func (c *Config) erase(s *state) {
	for _, col := range c.columns {
		if col.Personal {
			s.copyColumn(col, state{})
		}
	}
}

// checkTry also refuses a plan from a region whose file has further columns, instead of holding what could not be stored.
func (l *layout) checkTry(s state, p plan) error {
	if p.Refuse != "" {
		return errors.New(p.Refuse)
	}
	if err := cmp.Or(l.checkKnownColumns(p), l.checkAppend(p.Append), l.checkAdopted(s, p)); err != nil {
		return err
	}
	if !p.isAdoption() { // An adopted value is already in its row.
		if err := l.checkCounters(s, p); err != nil {
			return err
		}
	}
	return l.checkTexts(s, p)
}

func (l *layout) checkCounters(s state, p plan) error {
	for _, limit := range l.limits {
		if err := limit.check(s, p); err != nil {
			return err
		}
	}
	for _, col := range l.columns {
		before := s.Columns[col.key]
		tried := plus(before, p.Try[col.key])
		confirmed := plus(tried, p.Confirm[col.key])
		switch f := l.fieldOf[col.key]; {
		case !p.addsTo(col):
		case f != nil && f.fixedBy != "":
			return fmt.Errorf("%w: %s cannot change, because the constraint %q could reject the confirm", errRejected, col.name, f.fixedBy)
		case max(tried, -tried, confirmed, -confirmed) > max(l.capacity(col), before, -before):
			return fmt.Errorf("%w: %s would be too large for its type", barrier.Cause("column_full"), col.name)
		}
	}
	return nil
}

func (l *layout) capacity(col *column) int64 {
	if f := l.fieldOf[col.key]; f != nil {
		return f.capacity()
	}
	return math.MaxInt64 / 2
}

// checkTexts admits one replacement at a time. Its confirm therefore replaces the value that its try has found.
func (c *Config) checkTexts(s state, p plan) error {
	for _, key := range slices.Sorted(maps.Keys(p.Require)) {
		if text, settled := s.Texts[key].Text(); !settled || text != p.Require[key] {
			return c.otherValue(key, p.Require[key])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(p.Replace)) {
		if from := p.Replace[key].From; !s.Texts[key].Is(from) {
			return c.otherValue(key, from)
		}
	}
	if s.Lock > 0 && len(p.Replace)+len(p.Require) > 0 {
		return fmt.Errorf("%w: another transaction is replacing a value of this account", errLocked)
	}
	return nil
}

func (c *Config) otherValue(key, wanted string) error {
	if col := c.byKey[key]; col != nil {
		return fmt.Errorf("%w: %s is not %.200q", errOtherValue, col.name, col.plain(wanted))
	}
	return errOtherValue
}

// violations describes what a failover under the policy allow or limit, or a change of the bounds, can leave.
func (l *layout) violations(s state) (all []string) {
	unadopted := l.unadopted(s)
	for _, limit := range l.limits {
		if col := limit.column; limit.room(s.Columns) < 0 && !slices.ContainsFunc(unadopted, func(f *field) bool { return limit.signs[f.key] != 0 }) {
			all = append(all, fmt.Sprintf("%s is %s, which is beyond its bound", col.name, col.format(s.Columns[col.key])))
		}
	}
	isWithinBounds, shown := len(all) == 0, l.show(s)
	for _, col := range l.columns {
		if n := s.Columns[col.key]; isWithinBounds && n != shown.Columns[col.key] {
			all = append(all, fmt.Sprintf("%s is %s, which its type or a constraint does not admit", col.name, col.format(n)))
		}
		if _, settled := s.Texts[col.key].Text(); !settled {
			all = append(all, fmt.Sprintf("%s was replaced twice: %s", col.name, s.Texts[col.key]))
		}
	}
	return all
}
