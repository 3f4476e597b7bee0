package payments

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/openapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

const maxOperatorBody = 256 << 10

// OperatorPaths are the routes of Handler that are not part of the participant protocol.
var OperatorPaths = []string{"/settings", "/merchants", "/buyers", "/payments", "/channels", "/settlements", "/messages", "/day-end", "/adjustments", "/audit", "/reports", "/state", "/openapi.json"}

// Handler serves operators and the participant protocol. It does no authentication: serve it through a guard.
func (s *Service) Handler() http.Handler {
	mux := http.NewServeMux()
	route := func(pattern string, f func(*http.Request) (any, error)) {
		mux.Handle(pattern, jsonapi.Route(s.Log, maxOperatorBody, func(r *http.Request) (any, error) {
			result, err := f(r)
			return result, forOperator(err)
		}))
	}
	mux.Handle("/", s.participant.Handler())
	mux.Handle("GET /healthz", s.health())
	mux.HandleFunc("GET /channels/{name}/orders", s.gateway.ExportOrders)
	mux.Handle("POST "+protocol.Read, s.participant.Reads(jsonapi.Route(s.Log, maxOperatorBody, func(r *http.Request) (any, error) {
		ids, err := jsonapi.Decode[[]string](r.Body)
		if err != nil {
			return nil, err
		}
		return s.store.ReadAtHome(r.Context(), ids)
	})))
	route("GET /openapi.json", func(*http.Request) (any, error) { return openapi.Operator() })
	route("GET /settings", func(r *http.Request) (any, error) { return s.Settings.Fetch(r.Context()) })
	route("PUT /settings", s.putSettings)
	route("PATCH /settings", s.patchSettings)
	route("GET /channels", jsonapi.List(s.gateway.GetChannels))
	route("GET /merchants", s.getMerchants)
	route("GET /merchants/{id}", func(r *http.Request) (any, error) {
		_, m, _, err := s.findMerchant(r.Context(), r.PathValue("id"))
		return m, err
	})
	route("GET /settings/versions/{version}", func(r *http.Request) (any, error) {
		return s.Settings.Version(r.Context(), store.SettingsAccount, r.PathValue("version"))
	})
	route("GET /merchants/{id}/versions/{version}", s.forMerchantInPath(func(r *http.Request, id string) (any, error) {
		return s.Settings.Version(r.Context(), store.MerchantAccount(id), r.PathValue("version"))
	}))
	route("PUT /merchants/{id}", s.putMerchant)
	route("PATCH /merchants/{id}", s.patchMerchant)
	route("GET /merchants/{id}/balances", jsonapi.List(s.getBalances))
	route("GET /merchants/{id}/settlements", s.forMerchantInPath(s.getSettlements))
	route("GET /merchants/{id}/settlements/{cycle}", s.forMerchantInPath(s.books.GetSettlement))
	route("GET /payments", s.getPayments)
	route("GET /payments/{id}", s.getAnyPayment)
	route("POST /payments/{id}/resolve", s.gateway.PostResolution)
	route("POST /settlements", func(r *http.Request) (any, error) {
		in, err := jsonapi.Decode[books.SettlementRequest](r.Body)
		if err != nil {
			return nil, err
		}
		if in.Merchant != "" {
			if in.Merchant, _, err = s.storedMerchant(r.Context(), in.Merchant); err != nil {
				return nil, err
			}
		}
		in.By = problem.OperatorOf(r)
		return s.books.SettleAll(r.Context(), in)
	})
	route("GET /state", jsonapi.List(func(r *http.Request) (any, error) { return s.confirmedAudit(r.Context()) }))
	route("GET /messages", jsonapi.List(s.messages.GetAbandoned, "after"))
	route("POST /messages/resend", s.messages.PostResend)
	if s.Balances != nil {
		route("GET /merchants/{id}/settlements/{cycle}/entries", s.forMerchantInPath(s.books.GetEntries))
		route("GET /buyers/{id}", jsonapi.List(func(r *http.Request) (any, error) { return s.Balances.Buyer(r.Context(), r.PathValue("id")) }))
		route("GET /buyers/{id}/history", s.getHistory)
		route("POST /payments/{id}/refunds", s.whenJoined(s.refundAny))
		route("POST /merchants/{id}/earlier-income", s.whenJoined(s.postAdoption))
		route("POST /merchants/{id}/hold", s.whenAudited(s.forMerchantInPath(s.books.PostHold)))
		route("POST /merchants/{id}/refund-limit", s.whenAudited(s.forMerchantInPath(s.refundLimits.Post)))
		route("POST /adjustments", s.whenAudited(s.adjustments.Post))
		route("GET /adjustments/{number}", s.adjustments.Get)
		route("GET /audit", s.getAudit)
		route("GET /reports/{day}", s.whenAudited(s.reports.GetReport))
		route("GET /reports/{day}/entries", s.whenAudited(s.reports.GetEntries))
		route("POST /day-end", s.whenJoined(s.dayEnd.PostDayEnd))
		route("GET /day-end/days/{day}", s.whenJoined(s.dayEnd.GetDay))
		route("GET /day-end/cases", jsonapi.List(s.dayEnd.GetCases, "channel", "day", "all"))
		route("GET /day-end/cases/{id}", s.dayEnd.GetCase)
		route("POST /day-end/cases/{id}", s.whenJoined(s.dayEnd.PostCase))
	}
	return mux
}

// getAnyPayment finds a payment by its id, by a number at its channel, or by its merchant and order number.
func (s *Service) getAnyPayment(r *http.Request) (any, error) {
	id, merchant, orderNo := r.PathValue("id"), r.URL.Query().Get("merchant"), r.URL.Query().Get("order_no")
	byOrder := id == ""
	switch match := gateway.StatementIDPattern.FindStringSubmatch(id); {
	case match != nil:
		id = match[1]
	case byOrder:
		if err := cmp.Or(problem.CheckText("merchant", merchant, 1, 64), problem.CheckText("order_no", orderNo, 1, 64)); err != nil {
			return nil, err
		}
		id = gateway.PaymentID(settings.MerchantID(merchant), orderNo)
	case s.Balances != nil && gateway.PaymentAccount(id) == "":
		return s.Balances.Get(r.Context(), id)
	}
	p, err := s.gateway.OwnPayment(r.Context(), "", id)
	if byOrder && s.Balances != nil && (problem.IsNotFound(err) || err == nil && p.HasReleasedOrder()) {
		name, err := s.ownName(r.Context(), merchant)
		if err != nil {
			return nil, err
		}
		if other, err := s.Balances.GetByOrderNo(r.Context(), name, orderNo); !problem.IsNotFound(err) {
			return other, err
		}
	}
	if err != nil {
		return nil, err
	}
	return p.ForOperator(), nil
}

func (s *Service) getBalances(r *http.Request) (any, error) {
	id, m, _, err := s.findMerchant(r.Context(), r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	totals, err := s.books.Totals(r.Context(), id)
	result := map[string]any{"last_cycle": totals.LastCycle, "balances": totals.Balances}
	if err != nil || s.joining.Load() == nil {
		return result, err
	}
	currency, income, err := s.Balances.Income(r.Context(), m.BalanceID(id))
	if totals.Hold != nil {
		result["hold"], result["holds"] = totals.Hold, totals.Holds
	}
	maxDebt, limitErr := s.refundLimits.MaxDebt(r.Context(), id)
	if maxDebt != nil {
		result["max_debt"] = maxDebt
	}
	result["unbooked"], result["unbooked_currency"] = income-totals.Income, currency
	return result, cmp.Or(err, limitErr)
}

func (s *Service) postAdoption(r *http.Request) (any, error) {
	name, err := s.ownName(r.Context(), r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	return s.books.PostAdoption(r, name)
}

// forOperator keeps an error's details.
func forOperator(err error) error {
	if errors.Is(err, store.ErrUnavailable) {
		return problem.Unavailable("%v", err)
	}
	return whenListed(err)
}

// JoinedPaths are the routes that JoinedHandler adds to the balance API.
var JoinedPaths = append([]string{"/gateway/state", "/readyz", "/metrics"}, OperatorPaths...)

// JoinedHandler serves the balance API and its participant protocol, together with the operator routes.
func (s *Service) JoinedHandler() http.Handler {
	mux, balances, operator := http.NewServeMux(), s.Balances.Handler(), s.Handler()
	mux.Handle("/", balances)
	mux.Handle("POST /v1/payments", s.metrics.observe(operationPayment, alwaysBalance, balances))
	mux.Handle("POST /v1/payments/{id}/refunds", s.metrics.observe(operationRefund, alwaysBalance, balances))
	mux.Handle("GET /metrics", s.metrics.handler())
	mux.Handle("/merchants/{id}/days", balances)
	mux.Handle("GET /v1/signing-key", jsonapi.Route(s.Log, 0, s.getSigningKey))
	mux.Handle("/gateway/state", http.StripPrefix("/gateway", operator))
	mux.Handle("GET /readyz", jsonapi.Route(s.Log, 0, func(r *http.Request) (any, error) {
		_, err := s.Settings.Current(r.Context())
		// A load balancer may have to pass the coordinator's first check to this process.
		return "ok", forOperator(cmp.Or(storecheck.UnlessUnconfirmed(s.checkStores(r.Context())), err, s.store.Ping(r.Context()), s.checkWritable(r.Context())))
	}))
	for _, path := range OperatorPaths {
		if path != "/state" {
			mux.Handle(path, operator)
			mux.Handle(path+"/", operator)
		}
	}
	return mux
}
