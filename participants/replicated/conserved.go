package replicated

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// Quantity is something that transactions move between accounts, such as money or points. The coordinator aborts a transaction
// whose branches would change its total. Each currency of Branch.Effect has a total of its own.
type Quantity[S any] struct {
	// Of returns how much an account has, including what is held. It is applied to the zero S before and after a branch's
	// Try and Confirm, so those must work on the zero S.
	Of func(state S) int64
	// IssuedBy names the branches that may raise the total, and DestroyedBy those that may lower it.
	IssuedBy, DestroyedBy []string
}

// maxQuantities keeps a branch's report within the size that coordinators accept.
const maxQuantities = 5

var quantityName = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,31}$`)

func checkQuantities[S any](conserved map[string]Quantity[S]) (err error) {
	if len(conserved) > maxQuantities {
		return fmt.Errorf("%d quantities are conserved; the limit is %d", len(conserved), maxQuantities)
	}
	for _, name := range slices.Sorted(maps.Keys(conserved)) {
		if !quantityName.MatchString(name) {
			err = errors.Join(err, fmt.Errorf("the conserved quantity %.80q needs a name of 1 to 32 lower-case letters, digits, hyphens and underscores", name))
		}
		if conserved[name].Of == nil {
			err = errors.Join(err, fmt.Errorf("the conserved quantity %.80q requires Of", name))
		}
	}
	return err
}

// changesOf returns the function that reports a branch's changes, or nil if nothing is conserved.
// Branches only add and subtract, so their changes are the same for every state.
func changesOf[S, P any](conserved map[string]Quantity[S], name string, b Branch[S, P]) func(raw []byte) ([]protocol.Change, error) {
	if len(conserved) == 0 {
		return nil
	}
	quantities := slices.Sorted(maps.Keys(conserved))
	return func(raw []byte) (changes []protocol.Change, err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("%w: branch %q must work on the zero state, because Table.Conserved is set: panic: %v", barrier.ErrInvalid, name, cause)
			}
		}()
		payload, err := branch.Decode[P](raw, false)
		if err != nil {
			return nil, fmt.Errorf("%w: payload: %w", barrier.ErrInvalid, err)
		}
		var before, after S
		currency := b.Effect(payload).Currency
		b.apply(&after, payload, barrier.OpTry, barrier.OpConfirm)
		for _, quantity := range quantities {
			q := conserved[quantity]
			amount := q.Of(after) - q.Of(before)
			isExempt := amount > 0 && slices.Contains(q.IssuedBy, name) || amount < 0 && slices.Contains(q.DestroyedBy, name)
			changes = append(changes, protocol.Change{Name: quantity, Currency: currency, Amount: amount, Exempt: isExempt})
		}
		return changes, nil
	}
}

// Changes serves package branch.
func (s *store) Changes(name string, payload []byte) ([]protocol.Change, error) {
	for i := range s.handlers {
		if h := &s.handlers[i]; h.name == name && h.changes != nil {
			return h.changes(payload)
		}
	}
	return nil, nil
}
