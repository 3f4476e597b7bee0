package balance

import (
	"bufio"
	"bytes"
	"context"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// This file answers a request for a report without a limit, if its accounts exceed one page. It writes each account as it is read.

// streamFunc writes a JSON answer. A write error remains in out.
type streamFunc func(out *bufio.Writer) error

// streaming is route for a function that may return a streamFunc.
func (s *Service) streaming(f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, err := f(r)
		stream, ok := answer.(streamFunc)
		if !ok {
			s.route(func(*http.Request) (any, error) { return answer, err }).ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		out := bufio.NewWriter(w)
		if err = stream(out); err == nil {
			err = out.Flush()
		}
		if err != nil {
			s.log.Warn("a report was cut off", "path", r.URL.Path, "err", err)
			panic(http.ErrAbortHandler)
		}
	})
}

func wantsAll(r *http.Request) bool {
	return !r.URL.Query().Has("limit") && !r.URL.Query().Has("after")
}

func (s *Service) serveState(r *http.Request) (any, error) {
	first, err := s.confirmedState(r.Context(), r.URL.Query())
	if err != nil || first.Next == "" || !wantsAll(r) {
		return first, err
	}
	return s.streamState(r.Context(), first), nil
}

// streamState writes the totals of a report with all accounts.
func (s *Service) streamState(ctx context.Context, totals *report) streamFunc {
	totals.Next = ""
	totals.clearLists()
	return func(out *bufio.Writer) error {
		rest := core.Encode(totals)
		for _, list := range []struct { // These are in the order of the report's fields.
			name, kind string
			of         func(*report) any
		}{
			{"accounts", core.KindBuyer, func(r *report) any { return r.Buyer.Accounts }},
			{"accounts", core.KindMerchant, func(r *report) any { return r.Merchant.Accounts }},
			{"accounts", core.KindBuyer, func(r *report) any { return r.Points.Accounts }},
			{"articles", core.KindArticle, func(r *report) any { return r.Inventory.Articles }},
		} {
			opening := []byte(`"` + list.name + `":[`)
			end := bytes.Index(rest, opening) + len(opening)
			_, _ = out.Write(rest[:end])
			rest = rest[end:]
			err := s.streamMembers(ctx, out, "kind = ? ORDER BY owner", []any{list.kind}, func(id string, a core.Account) any {
				one := &report{page: pageOf(1)}
				one.clearLists()
				one.add(id, a)
				one.page.fill()
				return list.of(one)
			})
			if err != nil {
				return err
			}
		}
		_, err := out.Write(rest)
		return err
	}
}

func (s *Service) serveBalances(r *http.Request) (any, error) {
	first, err := s.balances(r.Context(), r.URL.Query())
	if err != nil || first["next"] == nil || !wantsAll(r) {
		return first, err
	}
	return s.streamBalances(r.Context()), nil
}

func (s *Service) streamBalances(ctx context.Context) streamFunc {
	return func(out *bufio.Writer) error {
		_, _ = out.WriteString(`{"balances":{`)
		err := s.streamMembers(ctx, out, "kind IN (?, ?, ?)", []any{core.KindBuyer, core.KindMerchant, core.KindArticle}, func(id string, a core.Account) any { return balancesOf(id, a) })
		if err == nil {
			_, _ = out.WriteString(`},"currencies":{`)
			err = s.streamMembers(ctx, out, "kind IN (?, ?)", []any{core.KindBuyer, core.KindMerchant}, func(id string, a core.Account) any { return currencyOf(id, a) })
		}
		if err == nil {
			_, err = out.WriteString("}}")
		}
		return err
	}
}

// streamMembers joins the members of the JSON array or object that each matching account gives.
func (s *Service) streamMembers(ctx context.Context, out *bufio.Writer, clause string, args []any, of func(id string, a core.Account) any) error {
	separator := ""
	return s.scan(ctx, clause, args, func(id string, a core.Account) {
		if text := core.Encode(of(id, a)); len(text) > len("[]") {
			_, _ = out.WriteString(separator)
			_, _ = out.Write(text[1 : len(text)-1])
			separator = ","
		}
	})
}
