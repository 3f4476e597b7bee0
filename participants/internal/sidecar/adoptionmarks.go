package sidecar

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file keeps the branches of a file with tables from running before its rows are adopted. Until then, the counts of unique
// values and of children are incomplete.
//
// The account schemaAccount has a mark for each table, with the shape of its constraints. A table gets that mark after every
// region has answered that each of its rows has an account with the right links.

const (
	// pageQuestion precedes a pageQuery in a Read. No account has a control character.
	pageQuestion = "\tadopted "
	// replicaPatience is how long an adoption waits for one row to arrive in a region.
	replicaPatience = 30 * time.Second
)

type pageQuery struct {
	Table string  `json:"table"`
	Shape string  `json:"shape"`
	After *string `json:"after,omitempty"`
}

// pageAnswer has a problem, or the cursor of the next page, or neither after the last page.
type pageAnswer struct {
	Problem string  `json:"problem,omitempty"`
	Next    *string `json:"next,omitempty"`
}

func markKey(table string) string { return keyMark + "adopted " + table }

// unmarked returns the shapes of the tables whose marks differ from the file's.
func (c *Config) unmarked(marks state) (shapes map[string]string) {
	for _, m := range c.members {
		if !marks.Texts[markKey(m.Table)].Is(m.shape()) {
			put(&shapes, m.Table, m.shape())
		}
	}
	return shapes
}

// require marks the tables itself if they have nothing to adopt, so a new deployment needs no POST /adoption.
func (a *rowAdoption) require(ctx context.Context) error {
	if a.isComplete.Load() {
		return nil
	}
	_, err, _ := a.checking.Do("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
		defer cancel()
		local, _, err := a.sidecar.accounts.Read(ctx, schemaAccount)
		if err == nil && len(a.sidecar.config.unmarked(local)) == 0 {
			a.isComplete.Store(true)
			return nil, nil
		}
		return nil, a.finish(ctx, false) // It reads the marks in their home, which also serves if the read above has failed.
	})
	if err != nil {
		return outage{fmt.Errorf("the tables are not adopted yet: %w", err)}
	}
	return nil
}

// finish marks the tables once they are adopted everywhere. Unless it isThorough, it reads only one page of each.
func (a *rowAdoption) finish(ctx context.Context, isThorough bool) error {
	s := a.sidecar
	marks, err := s.readAllAtHome(ctx, []string{schemaAccount})
	if err != nil {
		return err
	}
	unmarked := s.config.unmarked(marks[schemaAccount])
	for _, m := range s.config.members {
		if isThorough || unmarked[m.Table] != "" {
			if err := a.verify(ctx, m, isThorough); err != nil {
				return err
			}
		}
	}
	if err := a.commitMarks(ctx, unmarked); err != nil {
		return err
	}
	a.isComplete.Store(true)
	return nil
}

// removeOtherMarks removes the marks of other constraints than the file's. It must precede any change to a row's links.
// Otherwise an earlier file would serve again after a failed adoption, with some of its unique values unclaimed.
func (a *rowAdoption) removeOtherMarks(ctx context.Context) error {
	marks, err := a.sidecar.readAllAtHome(ctx, []string{schemaAccount})
	if err != nil {
		return err
	}
	var removals map[string]string
	for table := range a.sidecar.config.unmarked(marks[schemaAccount]) {
		if shape, _ := marks[schemaAccount].Texts[markKey(table)].Text(); shape != "" {
			put(&removals, table, "")
		}
	}
	return a.commitMarks(ctx, removals)
}

func (a *rowAdoption) commitMarks(ctx context.Context, shapes map[string]string) error {
	if len(shapes) == 0 {
		return nil
	}
	tx, err := untilUncontended(ctx, func() (client.State, error) {
		return a.sidecar.executeRows(ctx, adoptBranch, adoptionPayload{Marks: shapes})
	})
	return cmp.Or(err, outcomeOf(tx))
}

func (a *rowAdoption) planMarks(ctx context.Context, edits *rowEdits, shapes map[string]string) error {
	marks, err := a.sidecar.readAllAtHome(ctx, []string{schemaAccount})
	if err != nil {
		return outage{err}
	}
	for table, shape := range shapes {
		if l := edits.layouts[table]; l == nil || shape != "" && l.shape() != shape {
			return outage{fmt.Errorf("table %.80q has other constraints in this sidecar's file; deploy the same file everywhere", table)}
		}
		from, _ := marks[schemaAccount].Texts[markKey(table)].Text()
		put(&edits.at(schemaAccount).plan.Replace, markKey(table), replacement{from, shape})
	}
	return nil
}

// verify pages through a table in every region. Each region has its own cursor.
func (a *rowAdoption) verify(ctx context.Context, m *Config, isThorough bool) error {
	first, err := a.askEveryRegion(ctx, m, nil)
	if err != nil {
		return err
	}
	// answered has each region's answers by their cursor. The regions usually have the same pages, so one question serves all.
	answered := map[string]map[string]pageAnswer{}
	for _, region := range slices.Sorted(maps.Keys(first)) {
		var after *string
		progressed := time.Now()
		for answer := first[region]; answer != (pageAnswer{}); {
			switch {
			case !isThorough && answer.Problem == "":
				return fmt.Errorf("%s has rows in %s; call POST /adoption there", m.Table, region)
			case answer.Problem == "":
				after, progressed = answer.Next, time.Now()
			case !isThorough || time.Since(progressed) > replicaPatience || !delay.Wait(ctx, replicaPatience/100):
				return fmt.Errorf("in %s, %s", region, answer.Problem)
			}
			answers := answered[cursorText(after)]
			if earlier, isKnown := answers[region]; !isKnown || earlier.Problem != "" {
				if answers, err = a.askEveryRegion(ctx, m, after); err != nil {
					return err
				}
				answered[cursorText(after)] = answers
			}
			var hasAnswered bool
			if answer, hasAnswered = answers[region]; !hasAnswered {
				return fmt.Errorf("region %s no longer answers", region)
			}
		}
	}
	return nil
}

func cursorText(after *string) string {
	if after == nil {
		return ""
	}
	return "after " + *after
}

func (a *rowAdoption) askEveryRegion(ctx context.Context, m *Config, after *string) (map[string]pageAnswer, error) {
	query, err := json.Marshal(pageQuery{m.Table, m.shape(), after})
	if err != nil {
		return nil, err
	}
	values, err := a.sidecar.Coordinator.Read(ctx, &client.ReadRequest{Participant: a.sidecar.Name, Accounts: []string{pageQuestion + string(query)}, EveryRegion: true})
	if err != nil {
		return nil, fmt.Errorf("read %s in every region: %w", m.Table, err)
	}
	answers := map[string]pageAnswer{}
	for _, value := range values {
		var answer pageAnswer
		if value.GetError() != "" || value.GetFailedRegion() != "" || json.Unmarshal(value.GetValue(), &answer) != nil {
			return nil, fmt.Errorf("region %s cannot say whether it has rows of %s. %s", cmp.Or(value.GetFailedRegion(), value.GetRegion()), m.Table, value.GetError())
		}
		answers[value.GetRegion()] = answer
	}
	if len(answers) == 0 {
		return nil, errors.New("no region has answered")
	}
	return answers, nil
}

// answer returns nil for a name that is no question.
func (a *rowAdoption) answer(ctx context.Context, name string) (json.RawMessage, error) {
	text, isQuestion := strings.CutPrefix(name, pageQuestion)
	var query pageQuery
	if !isQuestion || json.Unmarshal([]byte(text), &query) != nil {
		return nil, nil
	}
	t := a.tables.named(query.Table)
	if t == nil || t.config.shape() != query.Shape {
		return json.Marshal(pageAnswer{Problem: "the file has other constraints for " + query.Table + "; deploy the same file everywhere"})
	}
	ids, err := t.List(ctx, barrier.Reading(t.db), query.After, adoptionPage)
	if err != nil {
		return nil, err
	}
	var answer pageAnswer
	switch rows, err := a.pending(ctx, t.layout.Load(), ids); {
	case err != nil:
		return nil, err
	case len(rows) > 0:
		answer.Problem = fmt.Sprintf("row %.80q of %s is not adopted; call POST /adoption there", rows[0].id, query.Table)
	case len(ids) == adoptionPage:
		answer.Next = &ids[len(ids)-1]
	}
	return json.Marshal(answer)
}

// AdoptionAccount implements projection.Adopter.
func (*tableSet) AdoptionAccount() string { return schemaAccount }

// IsAdopted implements projection.Adopter.
func (s *tableSet) IsAdopted(encoded []byte) (bool, error) {
	var marks state
	if err := json.Unmarshal(encoded, &marks); err != nil {
		return false, fmt.Errorf("decode the tables' marks: %w", err)
	}
	return len(s.all[0].config.file.unmarked(marks)) == 0, nil
}
