package compare

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file compares the keys of a sidecar's history tables. No balance depends on them, so a difference is an invariant's finding,
// which stops no rejoin.

// historyOf is the key in looked.faulty of a participant whose history tables were all compared, in all regions.
func historyOf(participant string) messages.Place {
	return messages.Place{Region: "*history", Participant: participant}
}

func (s *stateScan) compareHistoryTables(ctx context.Context, regions []string) error {
	if s.SkipHistoryTables || !s.IsReplicated(s.name) {
		return nil
	}
	having := slices.DeleteFunc(slices.Clone(regions), func(region string) bool { return !s.audits[region].HistoryTables })
	isWhole := len(regions) == len(s.Table.Named(s.name).Endpoints)
	if len(having) > 0 && len(having) < len(regions) {
		isWhole = false
		s.rep.NotePartial("participant %s: not every region shares its history tables, so some were not compared", s.name)
	}
	standing := map[string]bool{}
	for _, source := range having {
		for _, target := range slices.DeleteFunc(slices.Clone(having), func(region string) bool { return region == source }) {
			gaps, hasProblem, err := s.historyGaps(ctx, source, target)
			if err != nil {
				return fmt.Errorf("compare %s with %s: %w", target, source, err)
			}
			isWhole = isWhole && !hasProblem
			for _, table := range slices.Sorted(maps.Keys(gaps)) {
				f := gaps[table].finding(s.name, table, source, target)
				s.rep.Findings, standing[f.Account] = append(s.rep.Findings, f), true
			}
		}
	}
	if isWhole {
		s.looked.faulty[historyOf(s.name)] = standing
	}
	return nil
}

// historyGap is the rows of one table that a region lacks.
type historyGap struct {
	count int
	first history.RowKey
}

func (s *stateScan) historyGaps(ctx context.Context, source, target string) (_ map[string]*historyGap, hasProblem bool, _ error) {
	at := func(region string) history.Endpoint {
		return func(ctx context.Context, path string, body []byte) ([]byte, error) {
			raw, _, err := s.Call(ctx, s.rep, http.MethodPost, s.Participants(region)[s.name]+path, body, nil)
			return raw, err
		}
	}
	tables, gaps := history.Tables{Source: at(source), Target: at(target)}, map[string]*historyGap{}
	for from := new(history.RowCursor); from != nil; s.rep.Pace(ctx) {
		page, err := tables.Compare(ctx, *from)
		if err != nil {
			return nil, false, err
		}
		if page.Problem != "" {
			hasProblem = true
			s.rep.NotePartial("participant %s: the history table %q was not compared, because %s", s.name, page.Table, page.Problem)
		}
		if len(page.Missing) > 0 {
			if gaps[page.Table] == nil {
				gaps[page.Table] = &historyGap{first: page.Missing[0]}
			}
			gaps[page.Table].count += len(page.Missing)
		}
		from = page.Next
	}
	return gaps, hasProblem, nil
}

func (gap *historyGap) finding(participant, table, source, target string) findings.Finding {
	f := findings.Finding{
		Class: findings.Invariant, Region: target, Participant: participant, HistoryTable: table,
		Account: fmt.Sprintf("history table %s of %s in %s", table, source, target),
		Text: fmt.Sprintf("the history table %q in %s lacks %d rows that %s has, such as that of gid %.128q and branch %.128q; "+
			"delete any row there whose branch did not commit, and send POST /adoption to the sidecar in %s to copy the others",
			table, target, gap.count, source, gap.first.Gid, gap.first.Branch, source),
		Facts: strconv.Itoa(gap.count), Differences: []rowdiff.Difference{rowdiff.Of("missing rows", gap.count, 0)},
	}
	findings.Identify(&f)
	return f
}
