package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// Account is a branch's account, with the fields "amount" and "currency" of its JSON payload.
type Account struct {
	ID string `json:"id"`
	// Amount is the number as the payload has it. It is empty if there is none, and for viewers.
	Amount   string `json:"amount,omitempty"`
	Currency string `json:"currency,omitempty"`
}

func accountsOf(s *txn.State) (accounts []Account) {
	for i := range s.Branches {
		branch := &s.Branches[i]
		if branch.Account == "" {
			continue
		}
		account := Account{ID: branch.Account}
		var payload struct {
			Amount   json.Number
			Currency string
		}
		// A payload may have any other form.
		if json.Unmarshal(branch.Payload, &payload) == nil && payload.Amount != "" && len(payload.Amount)+len(payload.Currency) <= 64 {
			account.Amount = payload.Amount.String()
			account.Currency = payload.Currency
		}
		accounts = append(accounts, account)
	}
	return accounts
}

func (s *Server) viewOf(rep *engine.Reply, full bool) Transaction {
	t := ViewOf(rep, full)
	if s.Owner != nil {
		t.Region = s.Owner(t.Slot)
	}
	return t
}

// searchOf reads a list's search parameters. On an error it names the parameter.
func searchOf(q url.Values) (search txn.Search, field string, err error) {
	for _, field := range []string{"account", "search"} {
		if value := q.Get(field); len(value) > 512 || !utf8.ValidString(value) {
			return search, field, errors.New("must be text of at most 512 bytes")
		}
	}
	search = txn.Search{Labels: map[string]string{}, Account: q.Get("account"), Text: q.Get("search")}
	for _, label := range q["label"] {
		name, value, ok := strings.Cut(label, "=")
		if _, twice := search.Labels[name]; !ok || twice {
			return search, "label", fmt.Errorf("%.100q must be NAME=VALUE, with each name once", label)
		}
		search.Labels[name] = value
	}
	return search, "label", txn.CheckLabels(search.Labels)
}
