package payments

import (
	"bytes"
	"context"
	"encoding/pem"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

// This file checks an operator's settings against what this process can do.

func parseBody[T any](r *http.Request, parse func(string) (T, error)) (none T, _ error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return none, problem.Invalid("", "the body is incomplete or has more than %d bytes", maxOperatorBody)
	}
	return parse(string(body))
}

// parseWhole is parseBody for a document that replaces the stored one.
func parseWhole[T any](r *http.Request, parse func(string) (T, error)) (T, error) {
	return parseBody(r, func(text string) (T, error) {
		document, err := parse(text)
		if err != nil { // Only a document that was parsed has a bounded depth.
			return document, err
		}
		return document, settings.RefuseNullPrices(text)
	})
}

func (s *Service) settingsEdit(r *http.Request) settings.Edit[*settings.Settings] {
	return settings.Edit[*settings.Settings]{By: problem.OperatorOf(r), Admit: s.admitSettings}
}

func (s *Service) putSettings(r *http.Request) (any, error) {
	c, err := parseWhole(r, settings.Parse)
	if err != nil {
		return nil, err
	}
	return s.Settings.Put(r.Context(), c, s.settingsEdit(r))
}

func (s *Service) patchSettings(r *http.Request) (any, error) {
	patch, err := parseBody(r, settings.ParsePatch[settings.Settings])
	if err != nil {
		return nil, err
	}
	return s.Settings.Patch(r.Context(), patch, s.settingsEdit(r))
}

func (s *Service) admitSettings(ctx context.Context, c *settings.Settings) error {
	switch joined, err := s.joined(ctx); {
	case err != nil:
		return err
	case joined == nil && len(c.Channels) == 0:
		return problem.Invalid("channels", "it must name at least one channel")
	case joined == nil && needsJoining(c):
		return notJoined("subscribers, manual_day_end and the method balance")
	}
	if c.RequireReconciliation {
		if err := s.requireAudited(ctx, "require_reconciliation"); err != nil {
			return err
		}
	}
	if err := s.admitRules(ctx, c); err != nil {
		return err
	}
	return s.canServe(c)
}

func (s *Service) canServe(c *settings.Settings) error {
	if c.Scoring != nil && s.SigningKey == nil {
		return problem.Invalid("scoring", "%v", signing.ErrNoKey)
	}
	for name, to := range c.Subscribers {
		if to.URL != "" && s.SigningKey == nil {
			return problem.Invalid("subscribers."+name, "%v", signing.ErrNoKey)
		}
		if to.Topic != "" && s.Publish == nil {
			return problem.Invalid("subscribers."+name, "a topic requires that the service runs with --regions-file and --region")
		}
	}
	for name, set := range c.Channels {
		if s.Channels[name] == nil {
			return problem.Invalid("channels", "channel %.64q is not in the channels file, which has %v", name, slices.Sorted(maps.Keys(s.Channels)))
		}
		if kind := s.Channels[name].Kind(); kind != channel.Card && !slices.Equal(set.Currencies, []string{"CNY"}) {
			return problem.Invalid("channels."+name, "a %s channel takes only CNY", kind)
		}
	}
	return nil
}

func (s *Service) putMerchant(r *http.Request) (any, error) {
	name := r.PathValue("id")
	id := s.merchantID(name)
	if !settings.MerchantPattern.MatchString(id) {
		return nil, problem.Invalid("id", "a merchant's id must have 1 to 48 letters, digits, hyphens and underscores, and start with a letter or digit")
	}
	m, err := parseWhole(r, settings.ParseMerchant)
	if err != nil {
		return nil, err
	}
	_, stored, err := s.storedMerchant(r.Context(), name)
	if isNew := problem.IsNotFound(err) && !settings.IsAlias(name); err != nil && !isNew {
		return nil, err
	}
	return s.Settings.PutMerchant(r.Context(), id, m, s.merchantEdit(r, stored.BalanceID(name)))
}

func (s *Service) patchMerchant(r *http.Request) (any, error) {
	patch, err := parseBody(r, settings.ParsePatch[settings.Merchant])
	if err != nil {
		return nil, err
	}
	id, stored, err := s.storedMerchant(r.Context(), r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	return s.Settings.PatchMerchant(r.Context(), id, patch, s.merchantEdit(r, stored.BalanceID(id)))
}

// merchantEdit takes the merchant's own name, from which alone its alias follows.
func (s *Service) merchantEdit(r *http.Request, name string) settings.Edit[*settings.Merchant] {
	return settings.Edit[*settings.Merchant]{By: problem.OperatorOf(r), Admit: func(ctx context.Context, m *settings.Merchant) error {
		m.Alias = settings.AliasOf(name)
		return s.admitMerchant(ctx, name, m)
	}}
}

// admitMerchant also opens the merchant's balance account.
func (s *Service) admitMerchant(ctx context.Context, name string, m *settings.Merchant) error {
	for i, text := range m.PublicKeys { // Parsing allows this, because an older release may have stored it.
		if _, rest := pem.Decode([]byte(text)); len(rest) < len(text) && len(bytes.TrimSpace(rest)) > 0 {
			return problem.Invalid("public_keys", "key %d has text after the public key; give only that one PEM block, and replace the key if the rest is its private half", i+1)
		}
	}
	if m.RateLimit != nil || m.HasRSAKey() {
		if err := s.requireAudited(ctx, "an RSA key or a rate limit"); err != nil {
			return err
		}
	}
	_, balanceFee := m.MethodFees[accounting.Balance]
	switch joined, err := s.joined(ctx); {
	case err != nil:
		return err
	case m.NotifyURL != "" && s.SigningKey == nil:
		return problem.Invalid("notify_url", "%v", signing.ErrNoKey)
	case joined != nil:
		return s.openMerchant(ctx, name, m.Currency)
	case len(m.PublicKeys) == 0:
		return problem.Invalid("public_keys", "it must have 1 to %d keys", settings.MaxMerchantKeys)
	case m.TopUps || balanceFee || m.Alias != nil:
		return notJoined("top_ups, the method balance and ids with other characters")
	}
	return nil
}

// openMerchant refuses a change to another currency than that of the balance account. Balance payments would stay in the account's
// currency, in which the merchant's fixed fees do not apply.
func (s *Service) openMerchant(ctx context.Context, name, currency string) error {
	opened, err := s.Balances.OpenMerchant(ctx, name, currency)
	isISO := accounting.CheckCurrency(opened) == nil // The settings cannot name any other.
	if err != nil || opened == currency || !isISO {
		return err
	}
	switch stored, err := s.Settings.FetchMerchant(ctx, s.merchantID(name)); {
	case err != nil && !problem.IsNotFound(err):
		return err
	case err == nil && stored.Currency == currency: // Older releases allowed the difference.
		return nil
	}
	return problem.Conflict("currency_fixed", "currency",
		"the merchant's balance account is in %s, and its balance payments cannot change to %s; use another merchant id for that currency", opened, currency)
}
