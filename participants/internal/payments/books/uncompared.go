package books

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file finds the channel payments and refunds that a settlement would pay out before their statements are compared.

// Gap is a statement that is not compared, or not to its end.
type Gap struct {
	Channel string `json:"channel"`
	Day     string `json:"day"`
	// HasCase means that an open case says so.
	HasCase bool `json:"-"`
}

// FindGap returns the first Gap of a channel from one time up to and including another, or the zero Gap.
type FindGap func(ctx context.Context, channel string, fromMS, toMS int64) (Gap, error)

// uncompared counts payments and refunds by their statements.
type uncompared map[Gap]int64

var errUncompared = errors.New("uncompared")

func (u uncompared) String() string {
	const shown = 5
	var parts []string
	for gap, n := range u {
		parts = append(parts, fmt.Sprintf("%s of channel %s (%d)", gap.Day, gap.Channel, n))
	}
	slices.Sort(parts)
	if len(parts) > shown {
		parts = append(parts[:shown], fmt.Sprintf("and %d more", len(parts)-shown))
	}
	return "payments or refunds are not compared with the statement for " + strings.Join(parts, ", ")
}

// needsWaiver is false for the callers of releases that paid regardless, unless day end has said that nobody is settled.
func (u uncompared) needsWaiver(c *settings.Settings) bool {
	for gap := range u {
		if c.RequireReconciliation || gap.HasCase && !c.ManualDayEnd {
			return true
		}
	}
	return false
}

// comparison checks one merchant's settlement. It lists the entries at most once, so that a retry of the commit is quick.
type comparison struct {
	*Keeper
	zone    *settings.Settings
	findGap FindGap
	// listed has the result of that listing, and seen the open counts that it covers. Later entries count as uncompared.
	listed uncompared
	seen   map[accounting.ChannelDay]int64
}

// check takes a settlement that is not committed yet, with the part of the book that it closes.
func (c *comparison) check(ctx context.Context, st *Settlement, open, cut accounting.Counters) (uncompared, error) {
	if c.findGap == nil {
		return nil, nil
	}
	counts, gaps := open.OpenAtChannels(st.Cycle), map[accounting.ChannelDay]Gap{}
	for at := range counts {
		start, err := time.ParseInLocation(time.DateOnly, at.Day, c.zone.Location())
		if err != nil {
			return nil, fmt.Errorf("the book has a posting of day %q: %w", at.Day, err)
		}
		gap, err := c.findGap(ctx, at.Channel, start.UnixMilli(), start.AddDate(0, 0, 1).UnixMilli()-1)
		if err != nil {
			return nil, err
		} else if gap != (Gap{}) {
			gaps[at] = gap
		}
	}
	if len(gaps) > 0 && c.listed == nil {
		var err error
		if c.listed, err = c.list(ctx, *st, cut); err == nil {
			c.seen = counts
		} else {
			c.Log.Warn("a settlement's entries could not be listed, so all of a partly compared day count as uncompared", "settlement", st.ID, "err", err)
			c.listed = uncompared{}
		}
	}
	found := uncompared{}
	maps.Copy(found, c.listed)
	for at, gap := range gaps {
		if n := counts[at] - c.seen[at]; n > 0 {
			found[gap] += n
		}
	}
	return found, nil
}

// list checks each entry, for a business day that is only partly compared.
func (c *comparison) list(ctx context.Context, st Settlement, cut accounting.Counters) (uncompared, error) {
	ctx, cancel := context.WithTimeout(ctx, store.RequestTimeout/2)
	defer cancel()
	st.Lines = slices.DeleteFunc(slices.Clone(st.Lines), func(l accounting.Line) bool { return !l.IsChannel() })
	it, err := c.itemizeUntil(ctx, st.Merchant, &st, cutOf(&st, store.Account{Counters: cut}))
	if err != nil {
		return nil, err
	}
	it.lastBatch = 0 // Batches post no channel payments.
	found := uncompared{}
	return found, it.each(ctx, func(e accounting.Entry) error {
		if e.Type == typeDifference {
			return errors.New("this region lacks some of them")
		}
		if e.Author.By != "" { // An operator has checked it.
			return nil
		}
		gap, err := c.findGap(ctx, e.Line.Channel, min(e.AtMS, e.PostedMS), e.PostedMS)
		if gap != (Gap{}) {
			found[gap]++
		}
		return err
	})
}
