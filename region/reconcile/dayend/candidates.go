package dayend

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Candidate is an unmatched record on the other side that may be the same payment under an altered reference.
type Candidate struct {
	// Case is empty for a line that has no case of its own.
	Case     string `json:"case,omitempty"`
	Key      string `json:"key"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency"`
	AtMS     int64  `json:"at_ms"`
	File     string `json:"file,omitempty"`
	Line     int64  `json:"line,omitempty"`
	Raw      string `json:"raw,omitempty"`
}

// String describes the candidate for an operator.
func (c Candidate) String() string {
	text := ShownKey(c.Key)
	if c.Line > 0 {
		text = strings.TrimSpace(fmt.Sprintf("%s line %d", c.File, c.Line))
	}
	if c.Case != "" {
		text += " (case " + c.Case + ")"
	}
	return text
}

// CandidateList returns the finding's candidates, if any.
func (f *Finding) CandidateList() []Candidate {
	if f.Candidates == nil {
		return nil
	}
	return *f.Candidates
}

const (
	// candidateWindow is wide because a statement that alters references may also shift times.
	candidateWindow = 24 * time.Hour
	maxCandidates   = 5
)

type money struct {
	amount   int64
	currency string
}

// unmatched indexes the lines that no payment accounts for, under the amounts of the missing payments. Each list is in time order.
type unmatched map[money][]Candidate

func (u unmatched) add(line *Row, f *Finding) {
	if line == nil || line.State == channelfile.Failed {
		return
	}
	key := money{line.Amount, line.Currency}
	if _, wanted := u[key]; !wanted {
		return
	}
	u[key] = append(u[key], Candidate{f.ID, line.Key, line.Amount, line.Currency, line.AtMS, f.File, line.Line, clip(f.Raw, 500)})
}

// near returns the lines that could be our row, closest in time first.
func (u unmatched) near(ours *Row) []Candidate {
	lines := u[money{ours.Amount, ours.Currency}]
	at := sort.Search(len(lines), func(i int) bool { return lines[i].AtMS >= ours.AtMS })
	distance := func(c Candidate) int64 { return max(c.AtMS-ours.AtMS, ours.AtMS-c.AtMS) }
	found := slices.Clone(lines[max(0, at-maxCandidates):min(len(lines), at+maxCandidates)])
	found = slices.DeleteFunc(found, func(c Candidate) bool {
		return c.Key == ours.Key || c.AtMS != 0 && distance(c) > candidateWindow.Milliseconds() // lineOf handles lines with the same key
	})
	slices.SortStableFunc(found, func(x, y Candidate) int { return cmp.Compare(distance(x), distance(y)) })
	return found[:min(len(found), maxCandidates)]
}

// unmatchedLines collects the candidates for the long findings in list: from stored cases, the suspense pool and, if it is
// not nil, a comparison that is not stored yet. A settled case still counts, because it may have been settled as this payment.
func (b *Book) unmatchedLines(ctx context.Context, at of, list []Finding, fresh *comparer) (unmatched, error) {
	var times []int64
	u := unmatched{}
	for i := range list {
		if list[i].Class == Long && list[i].Ours != nil {
			times = append(times, list[i].Ours.AtMS)
			u[money{list[i].Ours.Amount, list[i].Ours.Currency}] = nil
		}
	}
	if len(times) == 0 {
		return nil, nil
	}
	since := time.UnixMilli(slices.Min(times)).Add(-3 * candidateWindow).UTC().Format("20060102")
	cases, err := b.findings(ctx, "channel = ? AND kind = ? AND day >= ? AND (status <> 'ended' OR outcome LIKE 'settled:%')", at.channel, string(at.kind), since)
	if err != nil {
		return nil, err
	}
	var waiting []Row
	if fresh != nil {
		cases, waiting = append(cases, fresh.res.Findings...), fresh.undecided
		for _, p := range fresh.res.enter {
			if p.side == "theirs" && !p.ahead {
				u.add(&p.Row, &Finding{})
			}
		}
	} else if waiting, err = b.waitingLines(ctx, at); err != nil {
		return nil, err
	}
	missing := map[string]bool{}
	for i := range cases {
		if cases[i].Class == Long {
			missing[cases[i].Key] = true
		}
	}
	for i := range cases {
		if cases[i].Class == Fee || cases[i].Class == Dispute && cases[i].Key != noReference {
			continue // it is not another order's payment
		}
		if cases[i].Class != LostAnswer && cases[i].Class != TakenBack && !missing[cases[i].Key] { // otherwise the line is void or has a payment of its own
			u.add(cases[i].Theirs, &cases[i])
		}
	}
	for i := range waiting {
		u.add(&waiting[i], &Finding{})
	}
	for _, lines := range u {
		slices.SortStableFunc(lines, func(x, y Candidate) int { return cmp.Compare(x.AtMS, y.AtMS) })
	}
	return u, nil
}

// waitingLines reads the unmatched statement lines in the suspense pool.
func (b *Book) waitingLines(ctx context.Context, at of) ([]Row, error) {
	return sqlrows.Collect(ctx, b.DB, b.Dialect.Q(`SELECT pool_key, amount, currency, state, at_ms, line_no FROM recon_pool
		WHERE channel = ? AND kind = ? AND left_day = '' AND side = 'theirs' AND ahead = 0`), []any{at.channel, string(at.kind)}, func(rows *sql.Rows, r *Row) error {
		return rows.Scan(&r.Key, &r.Amount, &r.Currency, &r.State, &r.AtMS, &r.Line)
	})
}

func mayBe(candidates []Candidate) string {
	return fmt.Sprintf("%s%s has the same amount and may be this payment", notRefunded, candidates[0])
}

// linkCandidates cross-references each long finding with the unmatched lines that could be it, and holds its refund.
func (b *Book) linkCandidates(ctx context.Context, c *comparer) error {
	list := c.res.Findings
	lines, err := b.unmatchedLines(ctx, c.of, list, c)
	if err != nil || len(lines) == 0 {
		return err
	}
	byID := make(map[string]*Finding, len(list))
	for i := range list {
		byID[list[i].ID] = &list[i]
	}
	for i := range list {
		f := &list[i]
		if f.Class != Long {
			continue
		}
		candidates := lines.near(f.Ours)
		if c.preview && c.of.kind == channelfile.Bill { // where a refund is possible, even a line in the other direction holds it
			candidates = slices.DeleteFunc(candidates, func(line Candidate) bool { return OutgoingKey(c.of.kind, line.Key) != f.Ours.Outgoing })
		}
		if len(candidates) == 0 {
			continue
		}
		f.Status, f.Text, f.Candidates = StatusOpen, f.Text+"; "+mayBe(candidates), &candidates
		ours := Candidate{Case: f.ID, Key: f.Key, Amount: f.Ours.Amount, Currency: f.Ours.Currency, AtMS: f.Ours.AtMS}
		for _, candidate := range candidates {
			line := byID[candidate.Case]
			if line == nil || len(line.CandidateList()) == maxCandidates {
				continue
			}
			if line.Candidates = new(append(line.CandidateList(), ours)); len(*line.Candidates) == 1 {
				line.Text += fmt.Sprintf("; it may be our payment %s", ours)
			}
		}
	}
	return nil
}

// recheck runs just before a refund. A later statement may have brought a candidate, and the mapping may have changed.
func (b *Book) recheck(ctx context.Context, ours Ours, m *channelfile.Mapping, f *Finding, lines unmatched) error {
	var candidates []Candidate
	if f.Ours != nil {
		candidates = lines.near(f.Ours)
	}
	var outcome string
	switch warnings := m.Warnings(); {
	case len(candidates) > 0:
		outcome = mayBe(candidates)
	case len(warnings) > 0:
		outcome = notRefunded + strings.Join(warnings, "; ")
	default:
		return nil
	}
	if untouched, err := b.withdraw(ctx, ours, f, machine); err != nil || !untouched {
		return err
	}
	if len(candidates) > 0 {
		f.Candidates = &candidates
	}
	body, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return b.moved(ctx, f, StatusOpen, machine, outcome, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, b.Dialect.Q("UPDATE recon_finding SET body = ? WHERE id = ?"), string(body), f.ID)
		return err
	})
}
