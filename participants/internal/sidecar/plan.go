package sidecar

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file says which plans are valid. It decides that once, when a plan is made, so a later change of the file cannot stop a confirm.

const (
	// maxDelta is the greatest integer that every JSON library keeps exact.
	maxDelta        = 1<<53 - 1
	maxTextBytes    = 1000
	maxVersionBytes = 64
)

// plan is what one branch does to its account. Its JSON is stored with transactions and entries.
type plan struct {
	Account string `json:"account"`
	// Amount and Debit are what the at-risk policy and the reports see.
	Amount   int64  `json:"amount,omitempty"`
	Debit    bool   `json:"debit,omitempty"`
	Currency string `json:"currency,omitempty"`
	// Try and Confirm are added to integer columns. A cancel subtracts Try.
	Try     map[string]int64 `json:"try,omitempty"`
	Confirm map[string]int64 `json:"confirm,omitempty"`
	// Replace changes text columns at the confirm. Require has the texts that the try must find.
	Replace map[string]replacement `json:"replace,omitempty"`
	Require map[string]string      `json:"require,omitempty"`
	// Append has one row for each of some history tables.
	Append map[string]fields `json:"append,omitempty"`
	// Refuse is the reason to refuse the try.
	Refuse string `json:"refuse,omitempty"`

	// version is the application's. It is stamped on the plan's JSON, and no entry stores it.
	version string
}

type replacement struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// complete checks a plan from the application or the file, and fills in what it may leave out.
func (c *Config) complete(p plan, account string) (plan, error) {
	if p.Refuse != "" {
		return plan{Account: account, Refuse: p.Refuse}, checkText("refuse", p.Refuse)
	}
	errs := []error{c.checkDeltas("try", p.Try), c.checkDeltas("confirm", p.Confirm), c.checkTexts(p), c.checkAppend(p.Append), checkInteger("amount", p.Amount), checkVersion(p.version)}
	switch {
	case p.Account != "" && p.Account != account:
		errs = append(errs, fmt.Errorf("account: it is %.80q, but the payload's field %s is %q", p.Account, c.AccountField, account))
	case p.Amount < 0:
		errs = append(errs, errors.New("amount: it must not be negative"))
	case p.Currency != "":
		errs = append(errs, barrier.CheckID("currency", p.Currency, maxNameBytes))
	}
	if err := errors.Join(errs...); err != nil {
		return p, err
	}
	p.Account = account
	var largest int64
	for _, name := range c.order {
		col, try, confirm := c.Columns[name], p.Try[name], p.Confirm[name]
		if err := col.checkReservation(name, try, confirm); err != nil {
			return p, err
		}
		largest = max(largest, try, -try, confirm, -confirm)
		p.Debit = p.Debit || col.Min != nil && try < 0 || col.Max != nil && try > 0
	}
	p.Amount = cmp.Or(p.Amount, largest)
	p.Debit = p.Debit || len(p.Replace) > 0
	return p, nil
}

// checkReservation makes sure that only a try moves a column towards a bound, because only a try can be refused.
// Whatever a try moves away from a bound is a reservation, which its confirm and its cancel both take back.
func (c column) checkReservation(name string, try, confirm int64) error {
	for direction, limit := range map[int64]*bound{1: c.Min, -1: c.Max} {
		reserved, released := max(0, direction*try), max(0, -direction*confirm)
		switch {
		case limit == nil:
		case released > reserved:
			return fmt.Errorf("confirm.%s: it adds %d, but the try has not reserved that; a confirm cannot be refused, so the column could pass its bound of %d", name, confirm, *limit)
		case released < reserved:
			return fmt.Errorf("try.%s: it adds %d, which the confirm does not take back; a cancel could then take the column past its bound of %d, so add it in the confirm", name, try, *limit)
		}
	}
	return nil
}

func (c *Config) checkDeltas(key string, deltas map[string]int64) (err error) {
	for _, name := range slices.Sorted(maps.Keys(deltas)) {
		err = errors.Join(err, c.checkIntegerColumn(key, name), checkInteger(key+"."+name, deltas[name]))
	}
	return err
}

func (c *Config) checkTexts(p plan) (err error) {
	for _, name := range slices.Sorted(maps.Keys(p.Replace)) {
		r := p.Replace[name]
		err = errors.Join(err, c.checkReplaceable(name), checkText("replace."+name+".from", r.From), checkText("replace."+name+".to", r.To))
	}
	for _, name := range slices.Sorted(maps.Keys(p.Require)) {
		err = errors.Join(err, c.checkTextColumn("require", name), checkText("require."+name, p.Require[name]))
	}
	return err
}

// checkAppend requires every column, because a row that the database rejects would stop a confirm.
func (c *Config) checkAppend(rows map[string]fields) (err error) {
	for _, table := range slices.Sorted(maps.Keys(rows)) {
		types, row, key := c.History[table], rows[table], "append."+table
		if _, isListed := c.History[table]; !isListed {
			err = errors.Join(err, fmt.Errorf("%s: the file lists no such table under history", key))
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(types)) {
			number, isNumber := row.Numbers[name]
			text, isText := row.Texts[name]
			if types[name] == integerType && !isNumber || types[name] == textType && !isText {
				err = errors.Join(err, fmt.Errorf("%s.%s: a value of type %s is required", key, name, types[name]))
			}
			err = errors.Join(err, checkInteger(key+"."+name, number), checkText(key+"."+name, text))
		}
		for _, name := range row.names() {
			if types[name] == "" {
				err = errors.Join(err, fmt.Errorf("%s.%.80s: the file lists no such column", key, name))
			}
		}
	}
	return err
}

func (c *Config) checkIntegerColumn(key, name string) error {
	if col, isListed := c.Columns[name]; !isListed || col.isText() {
		return fmt.Errorf("%s.%.80s: the file lists no such integer column", key, name)
	}
	return nil
}

func (c *Config) checkTextColumn(key, name string) error {
	if !c.Columns[name].isText() {
		return fmt.Errorf("%s.%.80s: the file lists no such text column", key, name)
	}
	return nil
}

func (c *Config) checkReplaceable(name string) error {
	if !c.Columns[name].Replaceable {
		return fmt.Errorf("replace.%.80s: the file lists no such replaceable column", name)
	}
	return nil
}

func checkInteger(key string, n int64) error {
	if n < -maxDelta || n > maxDelta {
		return fmt.Errorf("%s: %d is beyond the limit of %d", key, n, int64(maxDelta))
	}
	return nil
}

func checkVersion(version string) error {
	if version == "" {
		return nil
	}
	if barrier.CheckID("version", version, maxVersionBytes) != nil {
		return fmt.Errorf("version: it must be text of at most %d bytes, without control characters or spaces at its ends", maxVersionBytes)
	}
	return nil
}

func checkText(key, text string) error {
	if len(text) > maxTextBytes || !utf8.ValidString(text) || strings.ContainsRune(text, 0) {
		return fmt.Errorf("%s: it must be UTF-8 of at most %d bytes, without a zero byte", key, maxTextBytes)
	}
	return nil
}
