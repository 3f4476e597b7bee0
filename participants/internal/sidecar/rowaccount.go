package sidecar

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file has the accounts of a file with tables, and decides their tries. All of its functions are pure.
//
// Every account starts empty, and whether its row exists is a part of its state. An insert's confirm only adds, so it commutes with
// the later changes that a replica may get first. A delete closes the account, and the record stays, so no late posting brings the
// row back.

const (
	insertingKey = keyMark + "inserting"
	existsKey    = keyMark + "exists"
	deletedKey   = keyMark + "deleted"

	// ownTable starts the names of the accounts that have no row.
	ownTable = "lockstep_"
	// schemaAccount records which tables are adopted.
	schemaAccount = ownTable + "schema:{schema}"

	errRowExists   = barrier.Cause("row_exists")
	errRowNotFound = barrier.Cause("row_not_found")
	errValueTaken  = barrier.Cause("value_taken")
	errReferenced  = barrier.Cause("row_referenced")
)

var (
	escapeTag   = strings.NewReplacer("%", "%25", "{", "%7B", "}", "%7D")
	unescapeTag = strings.NewReplacer("%25", "%", "%7B", "{", "%7D", "}")
)

// accountOf names a row's account. The first part of the id chooses the slot, so an order's items have the order's home.
func accountOf(table, id string) string {
	first, _, _ := strings.Cut(id, keySeparator)
	return table + ":{" + escapeTag.Replace(first) + "}" + id[len(first):]
}

// rowOf reverses accountOf. The table is empty for any other name.
func rowOf(account string) (table, id string) {
	table, rest, _ := strings.Cut(account, ":{")
	first, rest, _ := strings.Cut(rest, "}")
	if id = unescapeTag.Replace(first) + rest; accountOf(table, id) != account {
		return "", ""
	}
	return table, id
}

func isRowless(account string) bool { return strings.HasPrefix(account, ownTable) }

func (s *state) exists() bool { return s.Columns[existsKey] > 0 }

func (s *state) isDeleted() bool { return s.Columns[deletedKey] > 0 }

func (p plan) inserts() bool { return p.Confirm[existsKey] != 0 }

func (p plan) deletes() bool { return p.Confirm[deletedKey] != 0 }

// after returns a counter as it would be after a plan's confirm.
func (p plan) after(s state, key string) int64 {
	return plus(plus(s.Columns[key], p.Try[key]), p.Confirm[key])
}

// insertionOf returns the plan that gives an empty account a row's values.
func insertionOf(row state) plan {
	p := plan{Try: map[string]int64{insertingKey: 1}, Confirm: map[string]int64{insertingKey: -1, existsKey: 1}}
	maps.Copy(p.Confirm, row.Columns)
	for key, value := range row.Texts {
		text, _ := value.Text()
		put(&p.Replace, key, replacement{To: text})
	}
	return p
}

// withoutErasedValues keeps a row's values out of its closing entry.
func (p plan) withoutErasedValues() plan {
	if !p.deletes() {
		return p
	}
	for key, value := range p.Require {
		put(&p.Expect, key, p.digestOf(value))
	}
	p.Require = nil
	return p
}

func (p plan) digestOf(value string) string { return digest(p.Account + "\n" + value) }

// eraseRow is replicated.Table.Erase. The delete has required that no conserved amount is left.
func eraseRow(s *state) {
	isDeleted := s.isDeleted()
	*s = state{}
	if isDeleted {
		s.setInteger(deletedKey, 1)
	}
}

// checkRowTry decides a try. An adoption may count the children of a row that it has not adopted yet.
func (l *layout) checkRowTry(s state, p plan, isAdoption bool) error {
	switch {
	case p.inserts() && s.exists():
		return fmt.Errorf("%w: %s already has this row", errRowExists, l.Table)
	case p.inserts() && s.Columns[insertingKey] != 0:
		return fmt.Errorf("%w: another transaction is inserting this row of %s", errLocked, l.Table)
	case p.inserts():
		return l.checkKnownColumns(p)
	case !s.exists() && !isAdoption:
		_, id := rowOf(p.Account)
		return fmt.Errorf("%w: %s has no row %q", errRowNotFound, l.Table, id)
	case p.deletes():
		return l.aboutRow(p, cmp.Or(l.checkTry(s, p), l.checkDeletion(s, p)))
	}
	return l.aboutRow(p, l.checkTry(s, p))
}

// aboutRow names the row of a refusal, because a branch can change many.
func (l *layout) aboutRow(p plan, refusal error) error {
	if refusal == nil {
		return nil
	}
	_, id := rowOf(p.Account)
	return fmt.Errorf("%w (row %q of %s)", refusal, id, l.Table)
}

// checkDeletion sees the final state, because a closing hold excludes all others.
func (l *layout) checkDeletion(s state, p plan) error {
	for _, key := range slices.Sorted(maps.Keys(p.Expect)) {
		if value, isSettled := s.Texts[key].Text(); !isSettled || p.digestOf(value) != p.Expect[key] {
			return fmt.Errorf("%w: the row of %s has another value in %s", errOtherValue, l.Table, strings.TrimSpace(strings.ReplaceAll(key, keyMark, " ")))
		}
	}
	for _, col := range l.columns {
		mustBeEmpty := l.isConserved(col) || l.due != nil && l.due.While == col.name
		if left := p.after(s, col.key); left != 0 && mustBeEmpty {
			return fmt.Errorf("%w: %s.%s is %s", barrier.Cause("account_not_empty"), l.Table, col.name, col.format(left))
		}
	}
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(s.Columns)), slices.Sorted(maps.Keys(p.Try))) {
		if name, isReference := strings.CutPrefix(key, referenceMark); isReference && p.after(s, key) != 0 {
			return fmt.Errorf("%w: %d rows refer to this row of %s in %s; delete or change them first", errReferenced, p.after(s, key), l.Table, name)
		}
	}
	return nil
}

// checkRowlessTry admits a claim only while no other transaction holds or has posted it. A release counts only after its confirm.
func checkRowlessTry(s state, p plan) error {
	if p.Refuse != "" {
		return errors.New(p.Refuse)
	}
	for _, key := range slices.Sorted(maps.Keys(p.Try)) {
		if name, isClaim := strings.CutPrefix(key, uniqueMark); isClaim && s.Columns[key]+p.Try[key] > 1 {
			return fmt.Errorf("%w: another row has this value of %s", errValueTaken, name[:strings.LastIndexByte(name, ' ')])
		}
	}
	return new(Config).checkTexts(s, p)
}
