package schedules

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// This file checks that the findings about an altered row name its account, the altered column and both values.

// describe records a sample's findings, and what they fail to name.
func (s *sample) describe(found []finding) error {
	if len(found) == 0 {
		return nil
	}
	s.Descriptions = nil
	var all []rowdiff.Difference
	for _, f := range found {
		s.Descriptions = append(s.Descriptions, strings.TrimSpace(f.Account+" "+f.Text+" ["+rowdiff.Join(f.Differences)+"]"))
		all = append(all, f.Differences...)
	}
	before, err := columnsOf(s.before)
	if err != nil {
		return err
	}
	after, err := columnsOf(s.after)
	if err != nil {
		return err
	}
	column := s.change.Column
	isColumn := func(d rowdiff.Difference) bool { return strings.Contains(d.Field, "."+column) }
	account := before["account"]
	if account == "" && slices.Contains([]string{"lockstep_account", "shop_account", "gateway_record"}, s.change.Table) {
		account = before["id"]
	}
	switch s.Unexplained = ""; {
	case slices.ContainsFunc(found, func(f finding) bool { return len(f.Differences) == 0 }):
		s.Unexplained = "any field"
	case slices.ContainsFunc(all, func(d rowdiff.Difference) bool {
		return d.Field == "" || d.Actual == "" || d.Expected == "" || d.Actual == d.Expected
	}):
		s.Unexplained = "two values"
	case account != "" && !keyChanges.MatchString(s.Change) && !slices.ContainsFunc(found, func(f finding) bool { return f.Account == account }):
		s.Unexplained = "the account " + account
	case keyChanges.MatchString(s.Change):
	case onlyChecksummed.MatchString(s.Change) && slices.ContainsFunc(all, func(d rowdiff.Difference) bool { return strings.Contains(d.Field, "checksum") }):
	case !slices.ContainsFunc(all, isColumn):
		s.Unexplained = "the column " + column
	case isPlain(before[column]) && !slices.ContainsFunc(all, func(d rowdiff.Difference) bool { return isColumn(d) && strings.Trim(d.Actual, `"`) == after[column] }):
		s.Unexplained = "the value " + after[column]
	}
	return nil
}

// isPlain is false for a document or a snapshot, of which a finding names only a part.
func isPlain(value string) bool {
	return !strings.HasPrefix(value, "{") && !strings.HasPrefix(value, `\x`)
}

// columnsOf returns a row's values as text.
func columnsOf(row json.RawMessage) (map[string]string, error) {
	if row == nil {
		return nil, nil
	}
	var values map[string]any
	decoder := json.NewDecoder(strings.NewReader(string(row)))
	decoder.UseNumber()
	if err := decoder.Decode(&values); err != nil {
		return nil, fmt.Errorf("decode the row %.200s: %w", row, err)
	}
	texts := map[string]string{}
	for name, value := range values {
		texts[name] = fmt.Sprint(value)
	}
	return texts, nil
}
