package dayend

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file completes a payment's history with what happened before it began.
//
// A comparison records nothing about a payment that matches and has no history. A row of a compared day without a record has
// therefore had its line. The history is committed before that day's state is read, and a comparison stores its state before it
// looks for histories. So either that comparison records the line, or it is implied here.

// earlierFacts finds those lines, and the purposes of older releases' adjustments.
type earlierFacts struct {
	*Closer
	settings *settings.Settings
	// fresh is the statement that is being compared, if any.
	fresh history.Statement
}

// addTo changes the payment's history.
func (e earlierFacts) addTo(ctx context.Context, p *gateway.Payment) error {
	if !p.History().HasStatements() {
		return nil
	}
	for _, row := range p.PaidRows() {
		if err := e.addRow(ctx, p, row); err != nil {
			return fmt.Errorf("find the line of %s: %w", row.Key, err)
		}
	}
	for _, made := range p.Adjusted {
		if _, isKnown := p.History().Purposes[made.ID]; isKnown {
			continue
		}
		purpose, err := e.purposeOf(ctx, made.ID)
		if err == nil && purpose == (history.Purpose{}) {
			purpose, err = e.closedDispute(ctx, p, made.Amount)
		}
		if err != nil {
			return fmt.Errorf("find the case of adjustment %s: %w", made.ID, err)
		}
		p.History().SetPurpose(made.ID, purpose)
	}
	return nil
}

func (e earlierFacts) addRow(ctx context.Context, p *gateway.Payment, row gateway.PaidRow) error {
	day, err := e.statementDay(ctx, row)
	place := history.Place{Statement: history.Statement{Channel: row.Channel, Day: compactDay(day)}, Key: row.Key}
	record := p.History()
	if err != nil || record.Knows(place, "") {
		return err
	}
	stored, err := e.Store.Read(ctx, store.SharedAccount(store.KindDay, day), attemptsAccount(place.Statement))
	if err != nil {
		return err
	}
	report, reportErr := store.Decode[dayReport](stored[0])
	all, attemptsErr := store.Decode[attempts](stored[1])
	if err := cmp.Or(reportErr, attemptsErr); err != nil {
		return err
	}
	comparedMS, isByOlderRelease := all.ComparedMS, all.ComparedMS == 0
	if isByOlderRelease && !report.Channels[row.Channel].Waived {
		comparedMS = comparedUntil(report, dayCase{}, row.Channel)
	}
	isRecorded := record.Comparisons[place.Statement] > 0
	if row.AtMS > comparedMS {
		mayMissHistory := all.IsRunning && !isRecorded && place.Statement != e.fresh
		if isComparison := e.fresh != (history.Statement{}); mayMissHistory && isComparison {
			return fmt.Errorf("the statement of %s is still being compared; repeat this comparison after that one", day)
		}
		return nil
	}
	line := &history.Line{Place: place, Amount: row.Amount, Currency: p.Request.Currency, AtMS: row.AtMS}
	if isRecorded || row.KnownMS > comparedMS || row.IsBooked && !isByOlderRelease {
		line = nil
	}
	if isByOlderRelease && !isRecorded {
		if line, err = e.lineOfOlderCase(ctx, place, line); err != nil {
			return err
		}
	}
	if line == nil {
		record.Missing = append(record.Missing, place)
	} else {
		record.Lines = append(record.Lines, *line)
	}
	return nil
}

// statementDay returns the day of the statement that should list a row. A day that was compared keeps its rows.
func (e earlierFacts) statementDay(ctx context.Context, row gateway.PaidRow) (string, error) {
	first := time.UnixMilli(row.AtMS).UTC().AddDate(0, 0, -2)
	accounts := make([]string, 4)
	for n := range accounts {
		accounts[n] = attemptsAccount(history.Statement{Channel: row.Channel, Day: first.AddDate(0, 0, n).Format("20060102")})
	}
	stored, err := e.Store.Read(ctx, accounts...)
	if err != nil {
		return "", err
	}
	for n, a := range stored {
		if all, err := store.Decode[attempts](a); err != nil || all.hasCovered(row.AtMS) {
			return first.AddDate(0, 0, n).Format(time.DateOnly), err
		}
	}
	for day := first; ; day = day.AddDate(0, 0, 1) {
		cut, err := e.cutOf(e.settings, row.Channel, day)
		if err != nil || cut.UnixMilli() > row.AtMS {
			return day.Format(time.DateOnly), err
		}
	}
}

// lineOfOlderCase returns the line that an older release has found, or nil. Without a case, that is the assumed one.
func (e earlierFacts) lineOfOlderCase(ctx context.Context, place history.Place, assumed *history.Line) (*history.Line, error) {
	var latest *dayCase
	for _, class := range []recon.Class{recon.Long, recon.AmountDiffers, recon.StateDiffers} {
		c, err := e.loadCase(ctx, gateway.CaseID(&recon.Finding{Channel: place.Channel, Day: place.Day, Class: class, Key: place.Key}))
		switch {
		case problem.IsNotFound(err):
		case err != nil:
			return nil, err
		case c.Outcome != noLongerFound && (latest == nil || c.FoundMS > latest.FoundMS):
			latest = c
		}
	}
	switch {
	case latest == nil:
		return assumed, nil
	case latest.Theirs == nil || latest.Theirs.State != channelfile.Paid:
		return nil, nil
	}
	return &history.Line{Place: place, Amount: latest.Theirs.Signed(), Currency: latest.Theirs.Currency, AtMS: latest.Theirs.AtMS}, nil
}

// purposeOf reads the document of an adjustment that an older release has posted.
func (e earlierFacts) purposeOf(ctx context.Context, adjustment string) (history.Purpose, error) {
	made, _, err := store.Load[struct{ Request struct{ Case string } }](ctx, e.Store, store.SharedAccount(store.KindAdjustment, adjustment))
	if err != nil || made.Request.Case == "" {
		return history.Purpose{}, err
	}
	c, err := e.loadCase(ctx, made.Request.Case)
	if err != nil {
		return history.Purpose{}, err
	}
	return gateway.UnjudgedPurpose(&c.Finding), nil
}

// closedDispute finds the dispute whose case was closed because an older release's adjustment had taken its amount already.
// That line is in no history, so the adjustment would otherwise cancel the next equal one.
func (e earlierFacts) closedDispute(ctx context.Context, p *gateway.Payment, amount int64) (history.Purpose, error) {
	cases, err := e.listCases(ctx, "", "", true, -1)
	if err != nil {
		return history.Purpose{}, err
	}
	used := slices.Collect(maps.Values(p.History().Purposes))
	for _, f := range cases {
		isClosedDispute := f.Class == recon.Dispute && strings.HasPrefix(f.Outcome, closedPrefix) && gateway.PaymentOf(&f) == p.ID
		if correction, _ := gateway.CorrectionOf(&f); !isClosedDispute || correction != amount {
			continue
		}
		i := slices.Index(used, gateway.UnjudgedPurpose(&f))
		if i < 0 {
			return gateway.UnjudgedPurpose(&f), nil
		}
		used = slices.Delete(used, i, i+1)
	}
	return history.Purpose{}, nil
}
