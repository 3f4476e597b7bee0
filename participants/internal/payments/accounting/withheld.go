package accounting

import (
	"fmt"
	"strings"
)

// This file has the counters of what open cases would take from a merchant. A payment and its merchant's book have the same ones.

const withheldPrefix = "withheld|"

// Withheld returns the counter for a part of the sale, which was posted on a business day. fee is not withheld, because the merchant
// has never had it.
func (s Sale) Withheld(day string, amount, fee int64) (Counters, error) {
	gross, err := s.Terms.convert(amount, s.Currency)
	if err != nil {
		return nil, fmt.Errorf("convert the unconfirmed amount: %w", err)
	}
	if s.TopUp || gross <= fee {
		return Counters{}, nil
	}
	return Counters{withheldPrefix + key(day, s.Terms.Currency): gross - fee}, nil
}

// IsWithheld reports whether a counter is one of those.
func IsWithheld(name string) bool { return strings.HasPrefix(name, withheldPrefix) }

// WithheldUntil sums them by currency, up to and including a day.
func (c Counters) WithheldUntil(lastDay string) map[string]int64 {
	sums := map[string]int64{}
	for name, n := range c {
		if parts := strings.Split(name, "|"); IsWithheld(name) && parts[1] <= lastDay {
			sums[parts[2]] += n
		}
	}
	return sums
}
