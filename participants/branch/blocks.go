package branch

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

type adoptionKey struct{}

// Isolate runs one account's part of Movable.Give, with Give's ctx and tx. If work fails, its changes are undone, the
// account's debits are blocked until a drift repair, and the rest of the slot is adopted. Outside Give it returns work's error.
func Isolate(ctx context.Context, tx *sql.Tx, account string, work func() error) error {
	if b, ok := ctx.Value(adoptionKey{}).(*barrier.Barrier); ok {
		return b.Isolate(ctx, tx, account, work)
	}
	return work()
}

// legsOf returns the accounts of a payload. Without an Effect function it assumes a debit, of account "" if that is unknown too.
func (p *Participant) legsOf(name string, payload []byte) []Held {
	if effect := p.effects[name]; effect != nil {
		if legs, err := effect(payload); err == nil && len(legs) > 0 {
			return legs
		}
	}
	leg := Held{Debit: true}
	if named, ok := p.movable.(Named); ok {
		leg.Account = named.AccountOf(payload)
	}
	return []Held{leg}
}

// checkBlocks defers a try or action that debits a blocked account. A refusal could abort the retry of a committed payment.
// Credits pass, because the missing effect may be a debit that needs them. A damaged account may also lack a freeze, so it takes none.
func (p *Participant) checkBlocks(ctx context.Context, tx *sql.Tx, name string, call *barrier.Call, payload []byte) error {
	if !p.canBeBlocked(call) {
		return nil
	}
	blocks, err := p.barrier.BlocksFor(ctx, tx, call)
	if err != nil {
		return err
	}
	return p.deferIfBlocked(ctx, tx, blocks, name, call, payload)
}

// deferIfBlocked lets the repeat of a posted branch pass. The barrier has not stopped it if its rows are replaced.
func (p *Participant) deferIfBlocked(ctx context.Context, tx *sql.Tx, blocks []barrier.Block, name string, call *barrier.Call, payload []byte) error {
	blocked := p.blockedBy(blocks, name, payload)
	if blocked == nil || !call.Replaceable {
		return blocked
	}
	ops, err := p.barrier.OpsIn(ctx, tx, barrier.BranchKey{Gid: call.Gid, Branch: call.BranchID})
	if err != nil || ops[barrier.OpConfirm] != "" {
		return err
	}
	return blocked
}

func (p *Participant) canBeBlocked(call *barrier.Call) bool {
	return p.movable != nil && !call.Apply && (call.Op == barrier.OpTry || call.Op == barrier.OpAction)
}

func (p *Participant) blockedBy(blocks []barrier.Block, name string, payload []byte) error {
	if len(blocks) == 0 {
		return nil
	}
	for _, leg := range p.legsOf(name, payload) {
		for _, block := range blocks {
			if isStopped := leg.Debit || history.IsDamageBlock(block.Cause); isStopped && (leg.Account == block.Account || leg.Account == "" || block.Account == "") {
				// The cause is omitted: it may quote a FAILURE answer, which DTM's clients would take for this call's result.
				return fmt.Errorf("%w: account_blocked: account %q is incomplete in this region; see lockstep region status", barrier.ErrOngoing, block.Account)
			}
		}
	}
	return nil
}

// damageAware is a Movable whose reads obey a block with history.DamagedAtRejoin.
type damageAware interface{ HidesDamagedAccounts() }

// rowWaiter is a Movable whose accounts stay usable while the database rejects their rows.
type rowWaiter interface {
	WaitingRows(context.Context) ([]barrier.Block, error)
}

func (p *Participant) mountBlocks(mux *http.ServeMux) {
	mux.HandleFunc("GET "+protocol.Blocks, func(w http.ResponseWriter, r *http.Request) {
		blocks, err := p.barrier.Blocks(r.Context())
		answer := map[string]any{"accounts": blocks}
		if books, ok := p.movable.(rowWaiter); ok && err == nil {
			answer["waiting"], err = books.WaitingRows(r.Context())
		}
		p.answer(w, "blocks", answer, err)
	})
	mux.HandleFunc("GET "+protocol.Unusable, func(w http.ResponseWriter, r *http.Request) {
		list, err := p.unusable(r.Context(), r.URL.Query()["slot"], r.URL.Query().Get("only"), r.URL.Query().Has("sample"))
		p.answer(w, "unusable", map[string]any{"accounts": list}, err)
	})
	mux.HandleFunc("POST "+protocol.Blocks, func(w http.ResponseWriter, r *http.Request) {
		p.answer(w, "blocks", map[string]bool{"blocked": true}, p.block(w, r))
	})
	mux.HandleFunc("DELETE "+protocol.Blocks, func(w http.ResponseWriter, r *http.Request) {
		void := barrier.BranchKey{Gid: r.URL.Query().Get("gid"), Branch: r.URL.Query().Get("branch")}
		err := errors.Join(barrier.CheckID("gid", void.Gid, 128), barrier.CheckID("branch", void.Branch, 128))
		if err == nil {
			err = p.barrier.UnblockVoid(r.Context(), void)
		}
		p.answer(w, "blocks", struct{}{}, err)
	})
}

// block blocks the accounts of a committed branch that could not be applied.
func (p *Participant) block(w http.ResponseWriter, r *http.Request) error {
	var in struct {
		barrier.SlotEpoch
		barrier.BranchKey
		Effect
		Hold  bool   `json:"hold"`
		Cause string `json:"cause"`
	}
	if err := readJSON(w, r, &in); err != nil {
		return err
	}
	if err := errors.Join(barrier.CheckID("gid", in.Gid, 128), barrier.CheckID("branch", in.Branch, 128)); err != nil {
		return err
	}
	return p.barrier.Fenced(r.Context(), []barrier.SlotEpoch{in.SlotEpoch}, nil, func(ctx context.Context, tx *sql.Tx) error {
		for _, leg := range p.legsOf(branchOf(in.Path), in.Payload) {
			if err := p.barrier.Block(ctx, tx, barrier.Block{Slot: in.Slot, Account: leg.Account, BranchKey: in.BranchKey, Hold: in.Hold, Cause: in.Cause}); err != nil {
				return err
			}
		}
		return nil
	})
}

// maxUnusableListed bounds the accounts that paged books add to an answer.
const maxUnusableListed = 10_000

// unusable lists the blocked and damaged accounts, and all accounts of the slots that the caller knows to be unadopted.
// If only lists slots, separated by commas, the others may be left out. With sample, large books may check only some accounts.
func (p *Participant) unusable(ctx context.Context, unadopted []string, only string, sample bool) ([]barrier.Block, error) {
	list, err := p.barrier.Blocks(ctx)
	if err != nil {
		return nil, err
	}
	var wanted [barrier.SlotCount]bool
	for text := range strings.FieldsFuncSeq(only, func(r rune) bool { return r == ',' }) {
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 || n >= len(wanted) {
			return nil, fmt.Errorf("%w: only: %.20q is not a slot", barrier.ErrInvalid, text)
		}
		wanted[n] = true
	}
	var problems map[string]string
	isWanted := func(slot int) bool { return only == "" || wanted[slot] }
	switch books := p.movable.(type) {
	case interface {
		VisitProblems(ctx context.Context, wanted func(slot int) bool, sample bool, visit func(id, problem string)) error
	}:
		problems = map[string]string{}
		err = books.VisitProblems(ctx, isWanted, sample, func(id, problem string) {
			if len(problems) < maxUnusableListed && (problem != "" || slices.Contains(unadopted, strconv.Itoa(barrier.SlotOf(id)))) {
				problems[id] = problem
			}
		})
	case interface {
		AccountProblemsIn(context.Context, *sql.DB, func(slot int) bool) (map[string]string, error)
	}:
		problems, err = books.AccountProblemsIn(ctx, p.barrier.DB(), isWanted)
	case interface {
		AccountProblems(context.Context, *sql.DB) (map[string]string, error)
	}:
		problems, err = books.AccountProblems(ctx, p.barrier.DB())
	}
	for _, block := range list {
		delete(problems, block.Account)
	}
	for _, id := range slices.Sorted(maps.Keys(problems)) {
		if n := barrier.SlotOf(id); problems[id] != "" || slices.Contains(unadopted, strconv.Itoa(n)) {
			list = append(list, barrier.Block{Slot: n, Account: id, Cause: cmp.Or(problems[id], "its slot is not adopted")})
		}
	}
	return list, err
}
