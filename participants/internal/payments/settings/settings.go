package settings

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // The settings name a zone, and an image may have no zone files.

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/routing"
)

// versioned is the version field of a document that operators edit. A request that names a version replaces only that one.
type versioned struct {
	Version int64 `json:"version,omitempty"`
	// Reason is part of a request only. It goes into the audit trail.
	Reason string `json:"reason,omitempty"`
}

func (v *versioned) version() *int64 { return &v.Version }

func (v *versioned) reason() *string { return &v.Reason }

// Settings apply to all merchants.
type Settings struct {
	versioned
	Zone     string                     `json:"zone"`
	Channels map[string]channelSettings `json:"channels"`
	Routing  routing.Policy             `json:"routing"`
	Rates    accounting.Rates           `json:"rates,omitempty"`
	risk.Config
	ChannelTimeoutMS int64   `json:"channel_timeout_ms"`
	NotifySeconds    []int64 `json:"notify_retry_seconds"`

	Subscribers map[string]Subscriber `json:"subscribers,omitempty"`
	// ManualDayEnd leaves settlement to an operator's requests. Statements are still compared daily.
	ManualDayEnd bool `json:"manual_day_end,omitempty"`
	// RequireReconciliation refuses to pay out uncompared payments without a waiver.
	RequireReconciliation bool `json:"require_reconciliation,omitempty"`

	zone  *time.Location
	rules *risk.Set
}

type channelSettings struct {
	Disabled   bool             `json:"disabled,omitempty"`
	Currencies []string         `json:"currencies"`
	Cost       accounting.Price `json:"cost"`
}

// Rules returns the compiled risk rules and routes.
func (c *Settings) Rules() *risk.Set { return c.rules }

// Location returns the zone of the business day.
func (c *Settings) Location() *time.Location { return c.zone }

// ChannelTimeout bounds one call of a channel.
func (c *Settings) ChannelTimeout() time.Duration {
	return time.Duration(c.ChannelTimeoutMS) * time.Millisecond
}

// Day returns the business day of a time.
func (c *Settings) Day(t time.Time) string { return t.In(c.zone).Format(time.DateOnly) }

// Parse decodes and validates the settings, and compiles their rules.
func Parse(text string) (*Settings, error) {
	c := &Settings{Routing: routing.DefaultPolicy, ChannelTimeoutMS: 5000, NotifySeconds: []int64{5, 15, 60, 300, 900, 3600, 10800, 21600, 43200, 86400}}
	err := jsonapi.DecodeInto(strings.NewReader(text), c)
	if err != nil {
		return nil, err
	}
	if c.zone, err = time.LoadLocation(c.Zone); err != nil || c.Zone == "" || c.Zone == "Local" {
		return nil, problem.Invalid("zone", "it must name the time zone of the business day, such as Asia/Shanghai or UTC")
	}
	if err := checkSubscribers(c.Subscribers); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(c.Channels)) {
		if err := c.Channels[name].check(); err != nil {
			return nil, problem.Invalid("channels."+name, "%v", err)
		}
	}
	for _, route := range c.Routes {
		for _, name := range route.Channels {
			if _, known := c.Channels[name]; !known {
				return nil, problem.Invalid("routes", "route %.64q names channel %.64q, which is not under channels", route.Name, name)
			}
		}
	}
	if c.rules, err = risk.Compile(c.Config); err != nil {
		return nil, problem.Invalid("", "%v", err)
	}
	for field, err := range map[string]error{"routing": c.Routing.Check(), "rates": c.Rates.Check(), "scoring": c.Scoring.Check()} {
		if err != nil {
			return nil, problem.Invalid(field, "%v", err)
		}
	}
	if c.ChannelTimeoutMS < 100 || c.ChannelTimeoutMS > 30_000 {
		return nil, problem.Invalid("channel_timeout_ms", "it must be 100 to 30000")
	}
	if n := c.NotifySeconds; len(n) == 0 || len(n) > 20 || !slices.IsSorted(n) || n[0] < 1 || n[len(n)-1] > 86400 {
		return nil, problem.Invalid("notify_retry_seconds", "it must have 1 to 20 intervals of 1 to 86400 seconds, in ascending order")
	}
	return c, nil
}

func (c channelSettings) check() error {
	if len(c.Currencies) == 0 {
		return errors.New("currencies must list the currencies that the channel accepts")
	}
	for _, code := range c.Currencies {
		if err := accounting.CheckCurrency(code); err != nil {
			return fmt.Errorf("currencies: %w", err)
		}
	}
	if err := c.Cost.Check(c.Currencies...); err != nil {
		return fmt.Errorf("cost: %w", err)
	}
	return nil
}
