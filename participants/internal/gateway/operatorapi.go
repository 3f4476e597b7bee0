package gateway

import (
	"cmp"
	"context"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/routing"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
)

const maxOperatorBody = 256 << 10

// OperatorPaths are the routes of Handler that are not part of the participant protocol.
var OperatorPaths = []string{"/settings", "/merchants", "/payments", "/channels", "/settlements", "/messages", "/day-end", "/state"}

// Handler serves operators and the participant protocol. It does no authentication: serve it through a guard.
func (s *Service) Handler() http.Handler {
	mux := http.NewServeMux()
	route := func(pattern string, f func(*http.Request) (any, error)) {
		mux.Handle(pattern, jsonapi.Route(s.Log, maxOperatorBody, func(r *http.Request) (any, error) {
			result, err := f(r)
			return result, forOperator(err)
		}))
	}
	mux.Handle("/", s.Participant.Handler())
	mux.Handle("GET /healthz", s.health())
	mux.HandleFunc("GET /channels/{name}/orders", s.exportOrders)
	mux.Handle("POST /lockstep/read", s.Participant.Reads(jsonapi.Route(s.Log, maxOperatorBody, func(r *http.Request) (any, error) {
		ids, err := jsonapi.Decode[[]string](r.Body)
		if err != nil {
			return nil, err
		}
		return s.store.ReadAtHome(r.Context(), ids)
	})))
	route("GET /settings", s.getSettings)
	route("PUT /settings", s.putSettings)
	route("GET /channels", s.getChannels)
	route("GET /merchants/{id}", func(r *http.Request) (any, error) { return s.getMerchant(r.Context(), s.merchantIn(r)) })
	route("PUT /merchants/{id}", s.putMerchant)
	route("GET /merchants/{id}/balances", s.getBalances)
	route("GET /merchants/{id}/settlements/{cycle}", func(r *http.Request) (any, error) {
		if _, err := s.getMerchant(r.Context(), s.merchantIn(r)); err != nil {
			return nil, err
		}
		return s.getSettlement(r, s.merchantIn(r))
	})
	route("GET /payments", s.getAnyPayment)
	route("GET /payments/{id}", s.getAnyPayment)
	route("POST /payments/{id}/resolve", s.postResolution)
	route("POST /settlements", func(r *http.Request) (any, error) {
		in, err := jsonapi.Decode[settlementRequest](r.Body)
		if err != nil {
			return nil, err
		}
		return s.settleAll(r.Context(), in)
	})
	route("GET /state", func(r *http.Request) (any, error) { return s.audit(r.Context()) })
	route("GET /messages", s.getAbandoned)
	route("POST /messages/resend", s.postResend)
	if s.Balances != nil {
		route("POST /payments/{id}/refunds", s.whenJoined(s.postOperatorRefund))
		route("POST /merchants/{id}/earlier-income", s.whenJoined(s.postAdoption))
		route("POST /day-end", s.whenJoined(s.postDayEnd))
		route("GET /day-end/days/{day}", s.whenJoined(s.getDay))
		route("GET /day-end/cases", s.getCases)
		route("GET /day-end/cases/{id}", s.getCase)
		route("POST /day-end/cases/{id}", s.whenJoined(s.postCase))
	}
	return mux
}

// getAnyPayment finds a payment by its id, by a number at its channel, or by its merchant and order number.
func (s *Service) getAnyPayment(r *http.Request) (any, error) {
	id, merchant, orderNo := r.PathValue("id"), r.URL.Query().Get("merchant"), r.URL.Query().Get("order_no")
	byOrder := id == ""
	switch match := statementIDPattern.FindStringSubmatch(id); {
	case match != nil:
		id = match[1]
	case byOrder:
		if err := cmp.Or(checkText("merchant", merchant, 1, 64), checkText("order_no", orderNo, 1, 64)); err != nil {
			return nil, err
		}
		id = paymentID(merchantID(merchant), orderNo)
	case s.Balances != nil && paymentAccount(id) == "":
		return s.Balances.Get(r.Context(), id)
	}
	p, err := s.ownPayment(r.Context(), "", id)
	if byOrder && s.Balances != nil && (isNotFound(err) || err == nil && p.Claimant != "" && !p.stake().Claimed) {
		if other, err := s.Balances.GetByOrderNo(r.Context(), merchant, orderNo); !isNotFound(err) {
			return other, err
		}
	}
	if err != nil {
		return nil, err
	}
	return operatorView{p.view(), p.Resolutions, p.Adjustments}, nil
}

// merchantIn returns the merchant in a request's path.
func (s *Service) merchantIn(r *http.Request) string {
	if s.Balances == nil {
		return r.PathValue("id")
	}
	return merchantID(r.PathValue("id"))
}

// operatorOf names a request's sender. The guard has verified its certificate.
func operatorOf(r *http.Request) string {
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		return r.TLS.PeerCertificates[0].Subject.String()
	}
	return "unauthenticated"
}

func (s *Service) getSettings(r *http.Request) (any, error) {
	c, err := s.settings.fetch(r.Context(), s, settingsAccount)
	if err == nil && c == nil {
		err = notFound("document", "settings")
	}
	return c, err
}

// replace validates a request's document and stores it. The previous version stays in force if anything fails.
func replace[T editable](r *http.Request, s *Service, c *cache[T], account string, check func(T) error) (any, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, invalid("", "the body is incomplete or has more than %d bytes", maxOperatorBody)
	}
	value, err := c.parse(string(body))
	if err == nil {
		err = check(value)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	return c.put(ctx, s, account, value)
}

func (s *Service) putSettings(r *http.Request) (any, error) {
	return replace(r, s, &s.settings, settingsAccount, func(c *settings) error {
		switch joined, err := s.joined(r.Context()); {
		case err != nil:
			return err
		case joined == nil && len(c.Channels) == 0:
			return invalid("channels", "it must name at least one channel")
		case joined == nil && c.needsJoining():
			return notJoined("subscribers, manual_day_end and the method balance")
		}
		if c.Scoring != nil && s.SigningKey == nil {
			return invalid("scoring", "%v", errNoSigningKey)
		}
		for name, to := range c.Subscribers {
			if to.URL != "" && s.SigningKey == nil {
				return invalid("subscribers."+name, "%v", errNoSigningKey)
			}
			if to.Topic != "" && s.Publish == nil {
				return invalid("subscribers."+name, "a topic requires that the service runs with --regions-file and --region")
			}
		}
		for name, set := range c.Channels {
			if s.Channels[name] == nil {
				return invalid("channels", "channel %.64q is not in the channels file, which has %v", name, slices.Sorted(maps.Keys(s.Channels)))
			}
			if kind := s.Channels[name].Kind(); kind != channel.Card && !slices.Equal(set.Currencies, []string{"CNY"}) {
				return invalid("channels."+name, "a %s channel takes only CNY", kind)
			}
		}
		return nil
	})
}

func (s *Service) putMerchant(r *http.Request) (any, error) {
	name, id := r.PathValue("id"), s.merchantIn(r)
	if !merchantPattern.MatchString(id) {
		return nil, invalid("id", "a merchant's id must have 1 to 48 letters, digits, hyphens and underscores, and start with a letter or digit")
	}
	return replace(r, s, &s.merchants, merchantAccount(id), func(m *merchant) error {
		m.Alias = aliasOf(name)
		_, balanceFee := m.MethodFees[books.Balance]
		switch joined, err := s.joined(r.Context()); {
		case err != nil:
			return err
		case m.NotifyURL != "" && s.SigningKey == nil:
			return invalid("notify_url", "%v", errNoSigningKey)
		case joined != nil:
			return s.Balances.OpenMerchant(r.Context(), name, m.Currency)
		case len(m.PublicKeys) == 0:
			return invalid("public_keys", "it must have 1 to %d keys", maxMerchantKeys)
		case m.TopUps || balanceFee || m.Alias != nil:
			return notJoined("top_ups, the method balance and ids with other characters")
		}
		return nil
	})
}

func (s *Service) getMerchant(ctx context.Context, id string) (m *merchant, err error) {
	if merchantPattern.MatchString(id) {
		m, err = s.merchants.fetch(ctx, s, merchantAccount(id))
	}
	if err == nil && m == nil {
		err = notFound("merchant", id)
	}
	return m, err
}

func (s *Service) getBalances(r *http.Request) (any, error) {
	id := s.merchantIn(r)
	m, missing := s.getMerchant(r.Context(), id)
	if missing != nil && s.joining.Load() == nil {
		return nil, missing
	}
	head, a, err := load[book](r.Context(), s, bookAccount(id))
	result := map[string]any{"last_cycle": head.LastCycle, "balances": books.Counters(a.Counters).Balances()}
	if err != nil || s.joining.Load() == nil {
		return result, err
	}
	currency, income, err := s.Balances.Income(r.Context(), m.balanceID(r.PathValue("id")))
	if err == nil && currency == "" {
		err = missing
	}
	result["unbooked"] = income - a.Counters[counterIncome]
	return result, err
}

func (s *Service) getChannels(r *http.Request) (any, error) {
	c, err := s.currentSettings(r.Context())
	if err != nil {
		return nil, err
	}
	all := map[string]routing.Health{}
	for name := range c.Channels {
		all[name] = s.router.Health(c.Routing, name)
	}
	return all, nil
}
