package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/bits-and-blooms/bloom/v3"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file shares the counts of lockstep_outcome's groups between calls.
//
// A count that finds its group intact, and without a branch's line, proves that the branch was not compacted when the count began.
// That stays true, whatever is deleted later, while the group's tally or the account's checkpoint is as it was before the count.
// Compacting the branch would change both.

// groupsInUse is the number of characters that can start a hashID.
const groupsInUse = 64

// question asks whether an account's checkpoint includes a branch. line is the digest of the line that the branch would have.
type question struct {
	line       int64
	checkpoint checkpoint
}

type groupCount struct {
	tally     tally
	isDamaged bool
	// missing has the questions that were asked before the count, and whose lines it has not found.
	missing map[question]bool
	// lines has all lines that were found, and rarely another. It is nil if the group is too large to remember.
	lines *bloom.BloomFilter
}

// countGroup needs no snapshot: it reads the tally first, and lines are only added.
func (s *store) countGroup(ctx context.Context, tx *sql.Tx, first byte, asked map[question]bool) (*groupCount, error) {
	group, found, isFound := tallyID(first), tallies{}, map[int64]bool{}
	counted, err := s.readTallyRows(ctx, tx, []string{group})
	if err != nil {
		return nil, databaseError{err}
	}
	want := counted[group]
	count := &groupCount{tally: want, missing: map[question]bool{}}
	for q := range asked {
		isFound[q.line] = false
	}
	if want.lines > 0 {
		if len(asked) > 0 && want.lines <= s.limits.remembered/groupsInUse {
			count.lines = bloom.NewWithEstimates(uint(want.lines), falseMatches)
		}
		err = s.eachOutcome(ctx, tx, string(rune(first)), func(id, lines string) {
			if id == "" || id[0] != first { // LIKE may ignore case, and "_" matches any character.
				return
			}
			found.add(id, lines)
			count.remember(id, lines, isFound)
		})
	}
	if err != nil {
		return nil, databaseError{fmt.Errorf("check lockstep_outcome: %w", err)}
	}
	have := found[group]
	count.isDamaged = have.lines < want.lines || have.lines == want.lines && have.sum != want.sum
	for q := range asked {
		count.missing[q] = !isFound[q.line]
	}
	return count, nil
}

// remember adds a row's lines, and sets those that are keys of isFound.
func (c *groupCount) remember(id, lines string, isFound map[int64]bool) {
	for text := range strings.Lines(outcome.Permanent(lines)) {
		line := digest(id, text)
		if _, isAsked := isFound[line]; isAsked {
			isFound[line] = true
		}
		if c.lines != nil {
			c.lines.Add(bytesOf(line))
		}
	}
}

// isGroupDamaged reports whether a branch without an outcome may have had one. readCompaction must precede it.
// If the group is too large to count now, it defers a call that may wait.
func (a *account) isGroupDamaged(ctx context.Context, e entry, mayWait bool) (bool, error) {
	s, id := a.store, a.store.hashID(e.Gid)
	q, current := question{digest(id, outcome.FoldedPosted.Line(e.Branch)), a.checkpoint()}, a.groups[tallyID(id[0])]
	if isDamaged, isKnown := s.counts.answer(id[0], q, current); isKnown {
		return isDamaged, nil
	}
	if a.entriesRead+current.lines > s.limits.inCall && mayWait {
		s.countInBackground(id[0], q)
		return false, fmt.Errorf("%w: account %q %w", barrier.ErrOngoing, a.id, wholebatch.ErrBeingRead)
	}
	a.entriesRead += current.lines
	count, err := s.countGroup(ctx, a.tx, id[0], map[question]bool{q: true})
	switch {
	case err != nil:
		return false, err
	case count.isDamaged:
		return true, nil
	case !count.missing[q]: // The row was restored after the call had looked for it.
		return false, fmt.Errorf("account %q %w", a.id, wholebatch.ErrChanged)
	}
	s.counts.keep(id[0], count, keepSetFor)
	return false, nil
}

// groupCounts is safe for concurrent use. Its zero value is empty.
type groupCounts struct {
	mu        sync.Mutex
	groups    [256]cachedGroup
	isStopped bool
	readers   sync.WaitGroup
}

type cachedGroup struct {
	// intact is the last count that has found no damage, or nil.
	intact *groupCount
	expiry *time.Timer
	// waiting has the questions for the next count. answers says whether a question's count has found damage.
	// An answer outlasts later counts, so that a call which is repeated slowly still ends.
	waiting, answers map[question]bool
	// cancel is not nil during a background count.
	cancel context.CancelFunc
}

// answer reports damage only once for each question, because an operator may restore the rows.
func (c *groupCounts) answer(first byte, q question, current tally) (isDamaged, isKnown bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := &c.groups[first]
	if isDamaged, isKnown = g.answers[q]; isKnown {
		delete(g.waiting, q)
		if isDamaged {
			delete(g.answers, q)
		}
		return isDamaged, true
	}
	return false, g.intact != nil && g.intact.tally == current && g.intact.lines != nil && !g.intact.lines.Test(bytesOf(q.line))
}

func (c *groupCounts) keep(first byte, count *groupCount, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := &c.groups[first]
	if g.answers == nil {
		g.answers = map[question]bool{}
	}
	asked := count.missing
	for q, isMissing := range asked {
		if isMissing {
			g.answers[q] = count.isDamaged
		}
	}
	time.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for q := range asked {
			delete(g.answers, q)
		}
	})
	if count.isDamaged {
		return
	}
	if g.intact = count; g.expiry != nil {
		g.expiry.Stop()
	}
	g.expiry = time.AfterFunc(d, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		g.intact = nil
	})
}

// countInBackground notes a question, and starts a count of its group unless one is running.
func (s *store) countInBackground(first byte, q question) {
	c, g := &s.counts, &s.counts.groups[first]
	c.mu.Lock()
	defer c.mu.Unlock()
	if g.waiting == nil {
		g.waiting = map[question]bool{}
	}
	if g.waiting[q] = true; g.cancel != nil || c.isStopped {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	g.cancel = cancel
	c.readers.Go(func() {
		defer cancel()
		if err := s.countForWaiting(ctx, first); err != nil && ctx.Err() == nil {
			slog.Warn("could not count a group of lockstep_outcome; the calls that wait for it will start another count", "group", string(rune(first)), "err", err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		g.cancel = nil
	})
}

func (s *store) countForWaiting(ctx context.Context, first byte) error {
	c, started := &s.counts, time.Now()
	select {
	case s.histories.turns <- struct{}{}:
		defer func() { <-s.histories.turns }()
	case <-ctx.Done():
		return ctx.Err()
	}
	c.mu.Lock()
	asked := c.groups[first].waiting
	c.groups[first].waiting = nil
	c.mu.Unlock()
	return s.inSnapshot(ctx, func(tx *sql.Tx) error {
		count, err := s.countGroup(ctx, tx, first, asked)
		if err == nil {
			c.keep(first, count, max(keepSetFor, keepSetReads*time.Since(started)))
		}
		return err
	})
}

func (c *groupCounts) stop() {
	c.mu.Lock()
	c.isStopped = true
	for first := range c.groups {
		if cancel := c.groups[first].cancel; cancel != nil {
			cancel()
		}
	}
	c.mu.Unlock()
	c.readers.Wait()
}
