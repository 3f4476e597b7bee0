package risk

import (
	"cmp"
	"fmt"
	"time"

	"cel.dev/cel-go/cel"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
)

// This file tries a new rule on requests that omit their optional fields. failures.go reports what such a trial cannot foresee.

// try evaluates rule i of Config.conditions. It ignores a failure on a request that an earlier rule would have decided.
func (s *Set) try(i int, checked *cel.Ast) error {
	compared := map[string]string{}
	eachComparison(checked, s.config.Lists, func(variable, value string) { compared[variable] = cmp.Or(compared[variable], value) })
	programs, isRoute := s.risk, i >= len(s.risk)
	if isRoute {
		programs, i = s.routes, i-len(s.risk)
	}
	for _, f := range append(samples(nil), samples(compared)...) {
		_, failure := s.first(programs[i:i+1], f)
		if failure == nil || isRoute && (f.Method == accounting.Balance || s.Assess(f).Action == Deny) {
			continue
		}
		if earlier, err := s.first(programs[:i], f); earlier < 0 || err != nil {
			return fmt.Errorf("it fails for a payment of %d by the method %s that omits optional fields: %.300s; an omitted text is '', so test for it first, as in card != '' && …",
				f.Amount, f.Method, failure.Error())
		}
	}
	return nil
}

// samples returns the smallest and the largest payment of each method. They have the given variables, so that they get past
// a condition such as merchant == 'shop'.
func samples(given map[string]string) (all []Facts) {
	for _, method := range []channel.Kind{accounting.Balance, channel.Card, channel.WeChat, channel.Alipay} {
		all = append(all, sample(method, given, 1, 0), sample(method, given, accounting.MaxAmount, 1))
	}
	return all
}

func sample(method channel.Kind, given map[string]string, amount int64, score float64) Facts {
	in := Request{Method: method, Amount: amount, Currency: cmp.Or(given["currency"], "CNY"), Payer: given["payer"]}
	in.Country, in.ClientIP = given["country"], given["client_ip"]
	// A long, numeric id suits most rules that take a deployment's own ids apart.
	const id = "1000000000000001"
	f := Facts{Payment: Payment{Request: in, Merchant: cmp.Or(given["merchant"], id), At: time.Unix(0, 0)}, Score: &score}
	f.PayerHistory = History{{Currency: in.Currency, Count: min(amount, 100_000), Amount: amount}}
	f.CardHistory = f.PayerHistory
	switch method {
	case accounting.Balance:
		f.Payer = cmp.Or(f.Payer, id)
		f.CardHistory = nil
	case channel.Card:
		f.CardToken = cmp.Or(given["card"], id)
	}
	return f
}
