package store

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

const (
	// changedQuestion is a key of /lockstep/read that asks for the documents of a kind that were updated from a time on.
	changedQuestion = "changed %s %d"
	changedPage     = 1000
	// catchUpWait is how long CatchUp waits for the replication of one page.
	catchUpWait = 30 * time.Second
)

type changed struct {
	Versions map[string]int64 `json:"versions"`
	// NextMS is the time of the last document if the page is full.
	NextMS int64 `json:"next_ms,omitempty"`
}

// answerChanged answers the questions among the keys of a read, and returns the other keys.
func (s *Store) answerChanged(ctx context.Context, keys []string, answers map[string]any) (others []string, _ error) {
	for _, key := range keys {
		var kind string
		var fromMS int64
		if n, _ := fmt.Sscanf(key, changedQuestion, &kind, &fromMS); n < 2 {
			others = append(others, key)
			continue
		}
		if err := s.barrier.CheckStore(ctx); err != nil {
			return nil, err
		}
		page := changed{Versions: map[string]int64{}}
		err := s.Scan(ctx, "kind = ? AND updated_ms >= ? ORDER BY updated_ms LIMIT ?", []any{kind, fromMS, changedPage}, func(id string, a Account) error {
			page.Versions[id] = a.Version
			if len(page.Versions) == changedPage {
				page.NextMS = a.UpdatedMS
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		answers[key] = page
	}
	return others, nil
}

// CatchUp returns when this region has every version that any region had at the call, of the documents of a kind that were
// updated from a time on. A Scan of them is then as recent as a read at their homes.
func (s *Store) CatchUp(ctx context.Context, kind string, fromMS int64) error {
	for fromMS != math.MaxInt64 {
		values, err := s.coordinator.Read(ctx, &client.ReadRequest{Participant: s.name, Accounts: []string{fmt.Sprintf(changedQuestion, kind, fromMS)}, EveryRegion: true})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		next := int64(math.MaxInt64)
		for _, v := range values {
			var page changed
			if err := json.Unmarshal(v.GetValue(), &page); err != nil {
				return fmt.Errorf("%w: region %s: %s", ErrUnavailable, v.GetRegion(), cmp.Or(v.GetError(), err.Error()))
			}
			if err := s.await(ctx, page.Versions); err != nil {
				return fmt.Errorf("wait for replication from %s: %w", v.GetRegion(), err)
			}
			next = min(next, cmp.Or(page.NextMS, next))
		}
		if next == fromMS {
			return fmt.Errorf("more than %d documents were updated in one millisecond", changedPage)
		}
		fromMS = next
	}
	return nil
}

func (s *Store) await(ctx context.Context, versions map[string]int64) error {
	for timeout := time.After(catchUpWait); ; {
		local, err := s.LocalAll(ctx, slices.Collect(maps.Keys(versions)))
		maps.DeleteFunc(versions, func(id string, version int64) bool { return local[id].State.Version >= version })
		if err != nil || len(versions) == 0 {
			return err
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-timeout:
			return fmt.Errorf("%w: this region lacks changes to %d documents; see lockstep region status", ErrUnavailable, len(versions))
		}
	}
}
