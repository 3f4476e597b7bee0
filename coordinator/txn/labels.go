package txn

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	labelsMax          = 8
	labelNameBytesMax  = 40
	labelValueBytesMax = 256
)

// CheckLabels reports labels that a transaction cannot have.
func CheckLabels(labels map[string]string) error {
	if len(labels) > labelsMax {
		return fmt.Errorf("there are %d, and the limit is %d", len(labels), labelsMax)
	}
	for name, value := range labels {
		if name == "" || len(name) > labelNameBytesMax || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_-.") != "" {
			return fmt.Errorf("the name %.50q must be 1 to %d lower-case letters, digits and _-. characters", name, labelNameBytesMax)
		}
		if len(value) > labelValueBytesMax || !utf8.ValidString(value) {
			return fmt.Errorf("the value of %s must be text of at most %d bytes", name, labelValueBytesMax)
		}
	}
	return nil
}

// Search selects transactions by their business keys. Every field that is set must match.
type Search struct {
	Labels map[string]string
	// Account is a branch's account, or that account's hash tag.
	Account string
	// Text is a label's value or NAME=VALUE, an account as above, or a part of the gid.
	Text string
}

// Empty reports whether the search matches everything.
func (q *Search) Empty() bool { return len(q.Labels) == 0 && q.Account == "" && q.Text == "" }

// Matches reports whether the search selects a transaction.
func (q *Search) Matches(s *State) bool {
	for name, want := range q.Labels {
		if value, ok := s.Labels[name]; !ok || value != want {
			return false
		}
	}
	if q.Account != "" && !slices.Contains(s.accountTerms(), q.Account) {
		return false
	}
	if name, value, _ := strings.Cut(q.Text, "="); value != "" && s.Labels[name] == value {
		return true
	}
	return strings.Contains(string(s.Gid), q.Text) || slices.Contains(s.SearchTerms(), q.Text)
}

// SearchTerms returns the label values, accounts and hash tags that a Search can match.
func (s *State) SearchTerms() []string {
	return slices.AppendSeq(s.accountTerms(), maps.Values(s.Labels))
}

func (s *State) accountTerms() (terms []string) {
	for i := range s.Branches {
		account := s.Branches[i].Account
		if account != "" {
			terms = append(terms, account)
		}
		_, rest, _ := strings.Cut(account, "{")
		if tag, _, ok := strings.Cut(rest, "}"); ok {
			terms = append(terms, tag)
		}
	}
	return terms
}

// withLabel returns a copy of labels in which name is "true".
func withLabel(labels map[string]string, name string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, labels)
	out[name] = "true"
	return out
}
