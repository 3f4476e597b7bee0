package sidecar

import (
	"fmt"
	"math"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file keeps counters within their bounds, although only a try can be refused.
//
// A column's main bound restricts the plans instead: only a try may move towards it. That is impossible for a second bound, so
// each try there reserves the most room that its confirm or its cancel can use. A try is admitted only if the room covers all
// reservations. An end uses no more than it releases, so the room never becomes negative, in whatever order the branches end.

// bound is a decimal number, a counter's name, or such a name after a minus sign. The YAML library would read 010 as 8.
type bound struct {
	text string
	line int
}

func (b *bound) UnmarshalYAML(node *yaml.Node) error {
	*b = bound{node.Value, node.Line}
	return nil
}

func (b *bound) MarshalYAML() (any, error) {
	return &yaml.Node{Kind: yaml.ScalarNode, Value: b.text}, nil
}

// inequality requires that its room is at least 0. Each sign is 1 or -1, by the key of a counter.
type inequality struct {
	signs    map[string]int64
	constant int64
}

// plus saturates, so that the ends of int64 can stand for no bound.
func plus(a, b int64) int64 {
	if b > 0 {
		return min(a, math.MaxInt64-b) + b
	}
	return max(a, -math.MaxInt64-b) + b
}

// change returns what some deltas add to the room.
func (q inequality) change(deltas map[string]int64) (sum int64) {
	for key, sign := range q.signs {
		sum = plus(sum, sign*deltas[key])
	}
	return sum
}

func (q inequality) room(counters map[string]int64) int64 {
	return plus(q.constant, q.change(counters))
}

// limit is a min or max of the file.
type limit struct {
	inequality
	column     *column
	side, text string
	// reservedKey is the hidden counter of the reservations. It is empty for a main bound.
	reservedKey string
}

// compileBounds makes a constant min the main bound, and otherwise a constant max without a min.
func (c *Config) compileBounds() error {
	c.limits = nil
	for _, col := range c.columns {
		for _, side := range []struct {
			name  string
			sign  int64
			bound *bound
		}{{"min", 1, col.Min}, {"max", -1, col.Max}} {
			if side.bound == nil {
				continue
			}
			q, err := c.inequalityOf(col, side.sign, side.bound.text)
			if err != nil {
				return fmt.Errorf("line %d: columns.%s.%s: %w", side.bound.line, col.name, side.name, err)
			}
			l := limit{inequality: q, column: col, side: side.name, text: side.bound.text}
			if len(q.signs) > 1 || side.sign < 0 && col.Min != nil {
				l.reservedKey = keyMark + side.name + " " + col.name
			}
			c.limits = append(c.limits, l)
		}
	}
	allowed := c.ranges()
	for _, col := range c.columns {
		if r := allowed.of(col.key); r.least > r.most {
			return fmt.Errorf("columns.%s: min is greater than max", col.name)
		}
	}
	return nil
}

func (c *Config) inequalityOf(col *column, sign int64, text string) (inequality, error) {
	q := inequality{signs: map[string]int64{col.key: sign}}
	if units, isNumber := unitsOf(parseDecimal(strings.ReplaceAll(text, "_", "")), col.scale()); isNumber {
		q.constant = -sign * max(units, -math.MaxInt64)
		return q, nil
	}
	name, isNegated := strings.CutPrefix(text, "-")
	other := c.byName[name]
	if other == nil || other == col || !other.isCounter() || other.scale() != col.scale() {
		return q, fmt.Errorf("%.80q must be a number with at most %d digits after the point, or another counter of that scale", text, col.scale())
	}
	q.signs[other.key] = -sign
	if isNegated {
		q.signs[other.key] = sign
	}
	return q, nil
}

// reservation returns the most room that a plan can use after its try.
func (l limit) reservation(p plan) int64 {
	if l.reservedKey == "" {
		return 0
	}
	return max(0, l.change(p.Try), -l.change(p.Confirm))
}

// need returns by how much a try lowers the unreserved room.
func (l limit) need(p plan) int64 { return l.reservation(p) - l.change(p.Try) }

// reserve adds the reservation to a new plan, or checks the plan against a main bound.
// Whatever a try moves away from a main bound, its confirm and its cancel must both take back.
func (l limit) reserve(p *plan) error {
	col := l.column
	held, released := max(0, l.change(p.Try)), max(0, -l.change(p.Confirm))
	switch n := l.reservation(*p); {
	case n > 0:
		put(&p.Try, l.reservedKey, n)
		put(&p.Confirm, l.reservedKey, -n)
	case released > held:
		return fmt.Errorf("confirm.%s: it adds %s, but the try has not reserved that; a confirm cannot be refused, so the column could pass its bound of %s", col.name, col.format(p.Confirm[col.key]), l.text)
	case released < held:
		return fmt.Errorf("try.%s: it adds %s, which the confirm does not take back; a cancel could then take the column past its bound of %s, so add it in the confirm", col.name, col.format(p.Try[col.key]), l.text)
	}
	return nil
}

// check decides a try. A column that is beyond its bound, as a failover can leave it, may still move back.
func (l limit) check(s state, p plan) error {
	need := l.need(p)
	left := plus(l.room(s.Columns), -s.Columns[l.reservedKey]-need)
	if need <= 0 || left >= 0 {
		return nil
	}
	col, cause := l.column, barrier.Cause("below_min")
	if l.side == "max" {
		cause = "above_max"
	}
	if l.reservedKey != "" {
		return fmt.Errorf("%w: with the open transactions, %s could pass its %s of %s by %s", cause, col.name, l.side, l.text, col.format(-left))
	}
	return fmt.Errorf("%w: %s would be %s, and its %s is %s", cause, col.name, col.format(s.Columns[col.key]+p.Try[col.key]), l.side, l.text)
}
