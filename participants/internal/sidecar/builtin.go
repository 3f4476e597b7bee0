package sidecar

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/slottag"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file runs the branches that the sidecar defines itself. All require global durability, so no failover can repeat or lose one.

// A file's own branches cannot have a slash in their names.
const (
	closeBranch = "close"
	editBranch  = "sidecar/edit"
	adoptBranch = "sidecar/adopt"
	idsBranch   = "sidecar/ids"
)

var builtinBranches = []string{closeBranch, editBranch, adoptBranch, idsBranch}

// replaceField has the replacements in the payload of editBranch and idsBranch.
const replaceField = "lockstep_replace"

// servedBranches returns the names under which a stored plan can end.
func (c *Config) servedBranches() []string {
	return slices.Concat(slices.Sorted(maps.Keys(c.Branches)), c.RetiredBranches, builtinBranches)
}

// builtinPlan makes a debit, so that the at-risk policy and an account's block can stop it.
func (s *Sidecar) builtinPlan(ctx context.Context, name, account string, object map[string]any) (p plan, err error) {
	switch name {
	case editBranch, idsBranch:
		p, err = s.config.replacementPlan(name, object)
	case adoptBranch:
		p, err = s.adoptionPlan(ctx, account)
	}
	p.Account = account
	p.Debit = true
	return p, err
}

// replacementPlan takes values as states spell them. Any client can send such a branch, so it checks them again.
func (c *Config) replacementPlan(name string, object map[string]any) (p plan, _ error) {
	var r reader
	for key, given := range as[map[string]any](&r, replaceField, object[replaceField], "an object") {
		sides := r.object(key, given, "from", "to")
		change := replacement{From: r.text("from", sides["from"]), To: r.text("to", sides["to"])}
		put(&p.Replace, key, change)
		if name == idsBranch && key == lastIDKey && lastID(change.To) > lastID(change.From) {
			put(&p.Require, key, change.From)
		} else if col := c.byKey[key]; name != editBranch || col == nil || !col.Editable || !col.isCanonical(change.To) {
			r.fail(fmt.Errorf("%.80s cannot be changed to %.80q", describeKey(key), change.To))
		}
	}
	if err := r.err(); err != nil {
		return p, invalid("payload: %w", err)
	}
	return p, nil
}

// isCanonical reports whether valueOf can return a text.
func (c *column) isCanonical(value string) bool {
	again, isValid := c.canonical(c.plain(value))
	if isValid && c.Type == jsonType {
		object, err := decodeExact([]byte(`{"":` + value + "}"))
		isValid = err == nil && isStorableJSON(object[""], 0)
	}
	return value == "" || isValid && again == value && checkText("", value, maxValueBytes) == nil
}

// execute takes a new gid for each request, because a refusal need not last. The branch's own check keeps it from applying twice.
func (s *Sidecar) execute(ctx context.Context, name, id string, replace map[string]replacement) (client.State, error) {
	object := map[string]any{s.config.AccountField: id}
	if replace != nil {
		object[replaceField] = replace
	}
	body, err := json.Marshal(object)
	if err != nil {
		return client.State{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	gid := "{" + slottag.Of(slot.Of(id)) + "}" + strings.TrimPrefix(name, "sidecar/") + "-" + rand.Text()
	tx, err := s.Coordinator.Execute(ctx, s.transaction(gid, name, id, body), client.Settled)
	if err != nil {
		return tx, problem(http.StatusServiceUnavailable, "the outcome is not known; repeat the request: %v", err)
	}
	return tx, nil
}

// transaction has one branch of this sidecar.
func (s *Sidecar) transaction(gid, name, account string, payload []byte) client.Tx {
	url := "lockstep://" + s.Name + "/" + name
	return client.Tx{
		Gid: gid, Options: client.Options{Durability: client.Global},
		Branches: []client.Branch{{ID: "1", Account: account, Payload: payload, Try: url + "/try", Confirm: url + "/confirm", Cancel: url + "/cancel"}},
	}
}

func (s *Sidecar) requireCoordinator(purpose string) error {
	if s.Coordinator == nil {
		return problem(http.StatusNotImplemented, "%s is a transaction; start the sidecar with --coordinator", purpose)
	}
	return nil
}

// refusalPattern finds why an older release has refused a closing. The cause precedes the account's id, which may contain any of these words.
var refusalPattern = regexp.MustCompile(`account_closed|account_not_empty|account_at_risk|account \\?"`)

// refusalOf returns the cause for which a try was refused, or "" if it was not.
func refusalOf(tx client.State) string {
	switch cause := tx.AbortCause(); {
	case !tx.Aborted(), cause == client.CauseTimedOut, cause == client.CauseAborted:
		return ""
	case cause == "":
		return refusalPattern.FindString(tx.GetReason())
	default:
		return cause
	}
}

func isContended(tx client.State) bool {
	return slices.Contains([]barrier.Cause{errOtherValue, errLocked}, barrier.Cause(refusalOf(tx)))
}

// outcomeOf returns nil for a commit.
func outcomeOf(tx client.State) error {
	switch refusal := refusalOf(tx); {
	case tx.Committed():
		return nil
	case refusal != "" && refusal != barrier.CauseAccountAtRisk && !isContended(tx):
		return problem(http.StatusConflict, "%s", tx.GetReason())
	}
	return problem(http.StatusServiceUnavailable, "the change is not made yet; repeat the request: %s", tx.GetReason())
}

// replace reads an account in its home, and commits the replacements that choose returns for it. It starts again after a concurrent change.
func (s *Sidecar) replace(ctx context.Context, name, id string, choose func(state) (map[string]replacement, error)) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	tx, err := untilUncontended(ctx, func() (client.State, error) {
		current, _, err := s.readOpen(ctx, id)
		if err != nil {
			return client.State{}, err
		}
		changes, err := choose(current)
		if err != nil {
			return client.State{}, err
		}
		return s.execute(ctx, name, id, changes)
	})
	if err != nil {
		return err
	}
	return outcomeOf(tx)
}

// untilUncontended repeats a transaction a few times while others make its try fail.
func untilUncontended(ctx context.Context, run func() (client.State, error)) (client.State, error) {
	const attempts, firstPause = 6, 10 * time.Millisecond
	for attempt := 1; ; attempt++ {
		tx, err := run()
		if err != nil || !isContended(tx) || attempt == attempts {
			return tx, err
		}
		if !delay.Wait(ctx, firstPause<<attempt) {
			return tx, nil
		}
	}
}

func (s *Sidecar) close(r *http.Request) (any, error) {
	id := r.PathValue("id")
	if err := cmp.Or(s.layout().key.check(id), s.requireCoordinator("closing an account")); err != nil {
		return nil, err
	}
	tx, err := s.execute(r.Context(), closeBranch, id, nil)
	if err != nil || refusalOf(tx) == barrier.CauseAccountClosed {
		return nil, err
	}
	return nil, outcomeOf(tx)
}

// edit commits even if the values are already there, because an open transaction may be replacing them.
func (s *Sidecar) edit(r *http.Request) (any, error) {
	id, l := r.PathValue("id"), s.layout()
	object, err := readBody(r)
	if err := cmp.Or(err, l.key.check(id), s.requireCoordinator("changing an account")); err != nil {
		return nil, err
	}
	var in reader
	in.object("body", object, "row")
	wanted := byColumn(&in, "row", object["row"], l.editable, in.value)
	if len(wanted) == 0 && in.err() == nil {
		in.fail(errors.New("row: name at least one column"))
	}
	for key, value := range wanted {
		if f := l.fieldOf[key]; f != nil && in.err() == nil {
			in.fail(f.fitError(value))
		}
	}
	if err := in.err(); err != nil {
		return nil, invalid("%w", err)
	}
	return nil, s.replace(r.Context(), editBranch, id, func(current state) (changes map[string]replacement, _ error) {
		for key, to := range wanted {
			from, _ := current.Texts[key].Text()
			put(&changes, key, replacement{from, to})
		}
		return changes, nil
	})
}

func (c *Config) editable(section, name string) (*column, error) {
	if col := c.byName[name]; col != nil && col.Editable {
		return col, nil
	}
	return nil, fmt.Errorf("%s.%.80s: the file lists no such column with editable: true", section, name)
}
