package dayend

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Class of a difference.
type Class string

// The classes.
const (
	// LostAnswer (掉单): ours is not decided, theirs is paid. It is asked for.
	LostAnswer Class = "lost-answer"
	// Long (长款): ours only. It is reversed.
	Long Class = "long"
	// Short (短款): theirs only. A person books the missing order.
	Short Class = "short"
	// AmountDiffers is an alarm.
	AmountDiffers Class = "amount"
	// StateDiffers: one side paid, the other one refused, or undecided for longer than a day.
	StateDiffers Class = "state"
	// Duplicate: a second line for what was matched.
	Duplicate Class = "duplicate"
	// LateOriginal: the channel brings what we have reversed. It is not booked.
	LateOriginal Class = "late-original"
	// BadLine cannot be read.
	BadLine Class = "bad-line"
	// TakenBack: the channel had it as paid, and does not any more. Whose the money is, a person asks.
	TakenBack Class = "taken-back"
	// Corrected: the channel's new file of a day that was compared has an order otherwise.
	Corrected Class = "corrected"
	// Uncompared: payments name a channel that nobody compares. Its key is that channel.
	Uncompared Class = "uncompared"
	// TimeDiffers has the same reference and amount on both sides, but times that are far apart.
	TimeDiffers Class = "time"
	// Dispute, Fee and Adjustment are movements of money that are neither payments nor refunds.
	Dispute    Class = "dispute"
	Fee        Class = "fee"
	Adjustment Class = "adjustment"
	// Unreferenced is a payment, refund or entry that lacks our reference.
	Unreferenced Class = "unreferenced"
)

// Status of a finding.
type Status string

// The statuses. Due waits for an act of ours, open for a person.
const (
	StatusDue   Status = "due"
	StatusOpen  Status = "open"
	StatusEnded Status = "ended"
)

// Finding is one difference. One that waits for a person is a case.
type Finding struct {
	ID      string           `json:"id"`
	Channel string           `json:"channel"`
	Kind    channelfile.Kind `json:"kind"`
	Day     string           `json:"day"`
	Class   Class            `json:"class"`
	Status  Status           `json:"status"`
	Key     string           `json:"key,omitempty"`
	Text    string           `json:"text"`
	Ours    *Row             `json:"ours,omitempty"`
	Theirs  *Row             `json:"theirs,omitempty"`
	// File, Part, Line and Raw are where it stands in the channel's file.
	File string `json:"file,omitempty"`
	Part int    `json:"part,omitempty"`
	Line int64  `json:"line,omitempty"`
	Raw  string `json:"raw,omitempty"`
	// Merchant and OrderNo are the line's, for the order to be booked.
	Merchant string `json:"merchant,omitempty"`
	OrderNo  string `json:"order_no,omitempty"`
	// Candidates are unmatched records on the other side that may be the same payment. The pointer keeps Finding comparable; see CandidateList.
	Candidates *[]Candidate `json:"candidates,omitempty"`

	// Correction is the adjustment that would end the difference, in minor units. Only the payment service sets it.
	Correction int64 `json:"correction,omitempty"`

	Outcome  string `json:"outcome,omitempty"`
	Who      string `json:"who,omitempty"`
	Attempts int    `json:"attempts,omitempty"`
	FoundMS  int64  `json:"found_ms"`
	EndedMS  int64  `json:"ended_ms,omitempty"`
}

func (f *Finding) of() of { return of{f.Channel, f.Kind, f.Day} }

// identify gives a finding the id of its fact.
func (f *Finding) identify(o of, fact string) {
	f.Channel, f.Kind, f.Day = o.channel, o.kind, o.day
	f.ID = idOf(o.channel, string(o.kind), o.day, string(f.Class), fact)
}

func (b *Book) put(ctx context.Context, tx *sql.Tx, f *Finding, now int64) error {
	f.FoundMS = now
	raw, err := json.Marshal(f)
	if err != nil {
		return err
	}
	_, err = b.inserted(ctx, tx, "INTO recon_finding (id, channel, kind, day, class, status, finding_key, body, outcome, found_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
		f.ID, f.Channel, string(f.Kind), f.Day, string(f.Class), string(f.Status), f.Key, string(raw), clip(f.Outcome, 1000), now)
	return err
}

// Filter of Findings; empty fields take all.
type Filter struct {
	Channel  string
	Kind     channelfile.Kind
	Day      string
	Standing bool // those that are not ended
}

// Each gives findings in the order of their ids.
func (b *Book) Each(ctx context.Context, f Filter, each func(Finding) error) error {
	const page = 1000
	for after := ""; ; {
		where, args := "id > ?", []any{after}
		for _, c := range []struct{ column, value string }{{"channel", f.Channel}, {"kind", string(f.Kind)}, {"day", f.Day}} {
			if c.value != "" {
				where, args = where+" AND "+c.column+" = ?", append(args, c.value)
			}
		}
		if f.Standing {
			where += " AND status IN ('due', 'open')"
		}
		list, err := b.findings(ctx, where+" ORDER BY id LIMIT ?", append(args, page)...)
		if err != nil {
			return err
		}
		for _, x := range list {
			if err := each(x); err != nil {
				return err
			}
			after = x.ID
		}
		if len(list) < page {
			return nil
		}
	}
}

func (b *Book) findings(ctx context.Context, where string, args ...any) ([]Finding, error) {
	return sqlrows.Collect(ctx, b.DB, b.Dialect.Q("SELECT body, status, outcome, who, attempts, ended_ms FROM recon_finding WHERE "+where), args, func(rows *sql.Rows, f *Finding) error {
		var body []byte
		var status Status
		var outcome, who string
		var attempts int
		var ended int64
		if err := rows.Scan(&body, &status, &outcome, &who, &attempts, &ended); err != nil {
			return err
		}
		if err := json.Unmarshal(body, f); err != nil {
			return fmt.Errorf("finding: %w", err)
		}
		f.Status, f.Outcome, f.Who, f.Attempts, f.EndedMS = status, outcome, who, attempts, ended
		return nil
	})
}

// ErrNoFinding says that there is no such finding.
var ErrNoFinding = errors.New("there is no such case")

// Finding reads one.
func (b *Book) Finding(ctx context.Context, id string) (*Finding, error) {
	list, err := b.findings(ctx, "id = ?", id)
	if err == nil && len(list) == 0 {
		err = fmt.Errorf("%w: %q", ErrNoFinding, id)
	}
	if err != nil {
		return nil, err
	}
	return &list[0], nil
}

// moved says what a finding has come to. It goes on from the status that it was read with, so that two who work on one do
// not overwrite each other; alongside is done with it, all or nothing.
func (b *Book) moved(ctx context.Context, f *Finding, to Status, who, outcome string, alongside func(*sql.Tx) error) error {
	err := sqldb.InTx(ctx, b.DB, func(tx *sql.Tx) error {
		err := b.move(ctx, tx, f, to, who, outcome)
		if err == nil && alongside != nil {
			err = alongside(tx)
		}
		if err != nil {
			return err
		}
		return b.audit(ctx, tx, who, string(f.Class)+" "+string(to), fmt.Sprintf("%s %s: %s", f.of(), f.ID, outcome))
	})
	if err == nil {
		f.Status, f.Who, f.Outcome, f.EndedMS = to, who, outcome, b.endedMS(to)
		f.Attempts++
	}
	return err
}

func (b *Book) endedMS(s Status) int64 {
	if s == StatusEnded {
		return b.Now().UnixMilli()
	}
	return 0
}

// move is moved's change of the row; the audit is the caller's.
func (b *Book) move(ctx context.Context, tx *sql.Tx, f *Finding, to Status, who, outcome string) error {
	ok, err := b.Dialect.Change(ctx, tx, "UPDATE recon_finding SET status = ?, who = ?, outcome = ?, attempts = attempts + 1, ended_ms = ? WHERE id = ? AND status = ? AND attempts = ?",
		string(to), clip(who, 200), clip(outcome, 1000), b.endedMS(to), f.ID, string(f.Status), f.Attempts)
	if err == nil && !ok {
		err = &Conflict{"case", fmt.Sprintf("%s was changed by someone else; review it again", f.ID)}
	}
	return err
}

// locate completes findings from the channel's files: the line as it stands there, and the order that it names. What comes from the
// suspense pool stands in an earlier day's.
func (b *Book) locate(ctx context.Context, m *channelfile.Mapping, at of, files []File, list []Finding) error {
	byDay := map[string][]File{"": files}
	wanted := map[*File]map[int64][]*Finding{} // by offset
	for i := range list {
		f := &list[i]
		if f.Theirs == nil || f.Theirs.Line == 0 {
			continue
		}
		if _, ok := byDay[f.Theirs.Day]; !ok {
			earlier, err := b.Files(ctx, at.channel, at.kind, f.Theirs.Day)
			if err != nil {
				return err
			}
			byDay[f.Theirs.Day] = earlier
		}
		for k := range byDay[f.Theirs.Day] {
			if file := &byDay[f.Theirs.Day][k]; file.Part == f.Theirs.Part {
				f.File, f.Part, f.Line = file.Name, file.Part, f.Theirs.Line
				if wanted[file] == nil {
					wanted[file] = map[int64][]*Finding{}
				}
				wanted[file][f.Theirs.Offset] = append(wanted[file][f.Theirs.Offset], f)
			}
		}
	}
	for file, byOffset := range wanted {
		if err := b.locateIn(m, file, byOffset, min(2000, max(80, quotedMax/len(list)))); err != nil { // the sorted lines are enough to go on
			slog.Warn("cases are shown without the statement's text", "file", file.Name, "err", err)
		}
	}
	return nil
}

// quotedMax bounds the characters of statement text in one comparison's cases.
const quotedMax = 10_000_000

func (b *Book) locateIn(m *channelfile.Mapping, file *File, byOffset map[int64][]*Finding, length int) error {
	in, err := os.Open(b.filePath(file.Digest))
	if err != nil {
		return err
	}
	defer in.Close()
	return m.LinesAt(in, file.Day, slices.Collect(maps.Keys(byOffset)), func(l channelfile.Line, raw string) {
		for _, f := range byOffset[l.Offset] {
			f.Raw, f.Merchant, f.OrderNo = clip(raw, length), l.Merchant, l.OrderNo
		}
	})
}
