package remote

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// Get decodes a region's answer into out, or stores it unchanged in a *[]byte.
func (c *Client) Get(ctx context.Context, meter Meter, region, path string, out any) error {
	defer c.discount(meter, region, time.Now())
	var raw []byte
	err := c.silence.guard(ctx, region, func(ctx context.Context) (err error) {
		raw, err = c.Ask.Get(ctx, region, path)
		return err
	})
	if meter != nil {
		meter.Charge(len(raw), 0)
	}
	if err != nil {
		return err
	}
	if b, ok := out.(*[]byte); ok {
		*b = raw
		return nil
	}
	return json.Unmarshal(raw, out)
}

// Post sends a request to a region.
func (c *Client) Post(ctx context.Context, region, path string, body []byte) (answer []byte, err error) {
	err = c.silence.guard(ctx, region, func(ctx context.Context) (err error) {
		answer, err = c.Ask.Post(ctx, region, path, body)
		return err
	})
	return answer, err
}

// Query is post with JSON in both directions.
func (c *Client) Query(ctx context.Context, meter Meter, region, path string, question, answer any) error {
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	raw, err := c.Post(ctx, region, path, body)
	if meter != nil {
		meter.Charge(len(raw)+len(body), 0)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, answer)
}

// Row returns a region's journal row of a transaction.
func (c *Client) Row(ctx context.Context, meter Meter, region, gid string) (row messages.RowAnswer, err error) {
	err = c.Get(ctx, meter, region, "/v1/drift/row?gid="+url.QueryEscape(gid), &row)
	return row, err
}

// Known asks every region what it knows of transactions; what says the most counts. Where one does not answer nothing is known.
func (c *Client) Known(ctx context.Context, meter Meter, gids []string, query string) (map[string]string, error) {
	known := map[string]string{}
	for _, asked := range c.Regions {
		var some map[string]string
		if err := c.Query(ctx, meter, asked, "/v1/drift/known"+query, gids, &some); err != nil {
			return nil, fmt.Errorf("which transactions %s knows: %w", asked, err)
		}
		for gid, what := range some {
			if slices.Index(messages.KnownRanks, what) > slices.Index(messages.KnownRanks, known[gid]) {
				known[gid] = what
			}
		}
	}
	return known, nil
}

// Since asks a region.
func (c *Client) Since(ctx context.Context, region string, q messages.SinceQuestion) (a messages.SinceAnswer, err error) {
	err = c.Query(ctx, nil, region, "/v1/drift/since", q, &a)
	return a, err
}

// WholeFrom is from when on (unix ms) there is something to compare; 0: always.
func (c *Client) WholeFrom(ctx context.Context) (from int64, err error) {
	for _, region := range c.Regions {
		a, err := c.Since(ctx, region, messages.SinceQuestion{})
		if err != nil {
			return 0, fmt.Errorf("what is kept in %s: %w", region, err)
		}
		if a.Whole > 0 {
			from = max(from, a.Whole+messages.WholeMargin.Milliseconds())
		}
	}
	return from, nil
}

// Reach returns the time at which the newest transactions of a span begin, in the journal that has most. It reports whether any region has answered.
// An older release cannot answer, so a failure is no error. The comparison reports a region that is down.
func (c *Client) Reach(ctx context.Context, within messages.Span, transactions int) (from int64, answered bool) {
	from = within.From
	for _, region := range c.Regions {
		var at int64
		if c.Get(ctx, nil, region, fmt.Sprintf("/v1/drift/reach?from=%d&to=%d&transactions=%d", from, within.To, transactions), &at) == nil {
			from = max(from, at)
			answered = true
		}
	}
	return from, answered
}

// JournalChecksums returns a region's checksums by Unix second, or nil if it gives none.
func (c *Client) JournalChecksums(ctx context.Context, meter Meter, region string, within messages.Span) (sums map[int64]int64) {
	if c.Get(ctx, meter, region, fmt.Sprintf("/v1/drift/checksums?from=%d&to=%d", within.From, within.To), &sums) != nil {
		return nil
	}
	return sums
}

// HasSettlement reports whether a region's journal has the settlement of a transaction.
func (c *Client) HasSettlement(ctx context.Context, region, gid string) bool {
	row, err := c.Row(ctx, nil, region, gid)
	return err == nil && row.Settlement != nil
}

// RecordedBranches returns, by gid, the branches in a region's records. It leaves out the transactions without a readable decision.
func (c *Client) RecordedBranches(ctx context.Context, meter Meter, region string, of []messages.BranchKey) (records map[string][]messages.FinishedBranch, _ error) {
	gids := map[string]bool{}
	for _, k := range of {
		gids[k.Gid] = true
	}
	err := c.Query(ctx, meter, region, "/v1/drift/branches", slices.Sorted(maps.Keys(gids)), &records)
	return records, err
}

// FinishedAt is what a region has of a transaction that finished at a time (unix ms); nil where it has none.
func (c *Client) FinishedAt(ctx context.Context, region, gid string, at int64) (*messages.Finished, error) {
	for from := at; from <= at; {
		var page messages.FinishedAnswer
		if err := c.Get(ctx, nil, region, fmt.Sprintf("/v1/drift/finished?from=%d&to=%d", from, at+1), &page); err != nil {
			return nil, err
		}
		for i := range page.List {
			if page.List[i].Gid == gid {
				return &page.List[i], nil
			}
		}
		if page.Next == 0 {
			break
		}
		from = page.Next
	}
	return nil, nil
}
