package sidecar

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/plans"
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
	// Try and Confirm are added to counters, by their keys and in their smallest units. A cancel subtracts Try.
	Try     map[string]int64 `json:"try,omitempty"`
	Confirm map[string]int64 `json:"confirm,omitempty"`
	// Replace changes descriptive columns at the confirm. Require has the values that the try must find.
	Replace map[string]replacement `json:"replace,omitempty"`
	Require map[string]string      `json:"require,omitempty"`
	// Append has one row for each of some history tables.
	Append map[string]fields `json:"append,omitempty"`
	// Refuse is the reason to refuse the try.
	Refuse string `json:"refuse,omitempty"`
	// Part is the number of a plans.Part, in a file with tables. The first part has the digest of all, so that it is never taken
	// for the repeat of another plan's.
	Part  int    `json:"lockstep_part,omitempty"`
	Whole string `json:"whole,omitempty"`
	// Expect replaces Require in a delete, whose entry is kept. It has digests of the values.
	Expect map[string]string `json:"expect,omitempty"`

	// version is the application's. It is stamped on the plan's JSON, and no entry stores it.
	version string
}

type replacement struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// stamped returns the plan as a coordinator stores it.
func (p plan) stamped(fileVersion string) (json.RawMessage, error) {
	encoded, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	version := plans.Version{"file": fileVersion, "application": p.version}
	maps.DeleteFunc(version, func(_, declared string) bool { return declared == "" })
	return version.Stamp(encoded)
}

// complete checks a plan from the application or the file, and fills in what it may leave out.
func (c *Config) complete(p plan, account string) (plan, error) {
	if p.Refuse != "" {
		return plan{Account: account, Refuse: p.Refuse}, checkText("refuse", p.Refuse, maxTextBytes)
	}
	errs := []error{c.checkAppend(p.Append), checkVersion(p.version)}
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
	for _, col := range c.columns {
		try, confirm := p.Try[col.key], p.Confirm[col.key]
		largest = max(largest, try, -try, confirm, -confirm)
	}
	for _, l := range c.limits {
		if err := l.reserve(&p); err != nil {
			return p, err
		}
		isCappedCredit := l.reservedKey != "" && l.side == "max" && c.isConserved(l.column) && p.Try[l.column.key] == 0 && p.Confirm[l.column.key] > 0 && len(l.signs) == 1
		p.Debit = p.Debit || l.need(p) > 0 && !isCappedCredit
	}
	p.Amount = cmp.Or(p.Amount, largest)
	p.Debit = p.Debit || len(p.Replace) > 0
	return p, nil
}

func (p plan) addsTo(col *column) bool { return p.Try[col.key] != 0 || p.Confirm[col.key] != 0 }

// checkKnownColumns takes a plan that another file may have made.
func (c *Config) checkKnownColumns(p plan) error {
	for _, unknown := range [][2]string{
		{"try", unknownKey(c, p.Try, true)}, {"confirm", unknownKey(c, p.Confirm, true)},
		{"replace", unknownKey(c, p.Replace, false)}, {"require", unknownKey(c, p.Require, false)},
	} {
		if section, key := unknown[0], unknown[1]; key != "" {
			return fmt.Errorf("%s.%.100s: the file lists no such column", section, describeKey(key))
		}
	}
	return nil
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
			if types[name] == integerType && !isNumber || types[name] != integerType && !isText {
				err = errors.Join(err, fmt.Errorf("%s.%s: a value of type %s is required", key, name, types[name]))
			}
			err = errors.Join(err, checkInteger(key+"."+name, number), checkText(key+"."+name, text, maxTextBytes))
		}
		for _, name := range row.names() {
			if types[name] == "" {
				err = errors.Join(err, fmt.Errorf("%s.%.80s: the file lists no such column", key, name))
			}
		}
	}
	return err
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

func checkText(key, text string, maxBytes int) error {
	if len(text) > maxBytes || !utf8.ValidString(text) || strings.ContainsRune(text, 0) {
		return fmt.Errorf("%s: it must be UTF-8 of at most %d bytes, without a zero byte", key, maxBytes)
	}
	return nil
}
