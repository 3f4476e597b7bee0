package core

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file makes the exploration fast. The branches and Step are pure, so each result is computed once, and equal values
// share one pointer. A world is then a few pointers, which are cheap to copy and compare.

const modelName = "payments"

// version is one state of an account.
type version struct{ Account }

// body is a transaction as a request has submitted it.
type body struct {
	gid, payer string
	slot       int
	op         Operation
	steps      []BranchCall
	// payloads differs between two submissions of a gid if their stamps or verdicts do.
	payloads         string
	global, isReplay bool
	// request is the same for all operations that stand for one request of a client.
	request string
}

func (b *body) all() branchSet { return 1<<len(b.steps) - 1 }

type operationOnBranch uint8

const (
	check operationOnBranch = iota
	try
	confirm
	cancelTry
)

type branchCall struct {
	before *version
	body   *body
	branch int
	op     operationOnBranch
}

// position is a request after some answers.
type position struct {
	request Request
	action  Action
	nowMS   int64
	// body is that of an Execute.
	body *body
	next map[answerKey]*position
}

// answerKey has everything that an answer is made from, beside the action.
type answerKey struct {
	kind     AnswerKind
	stage    stage
	blocked  bool
	accounts [8]*version
	// text is a reason, a verdict, or the replies with a line each.
	text            string
	phase           phase
	asSent, rebuilt bool
	moves           uint8
	atCommit        bool
}

type catalog struct {
	ids      []string
	indexes  map[string]int
	openings map[string]*version
	versions map[string]*version
	bodies   map[string]*body
	results  map[branchCall]*version
	refusals map[branchCall]string
	bindings map[[2]*version]*version
}

func newCatalog() catalog {
	return catalog{
		indexes: map[string]int{}, openings: map[string]*version{}, versions: map[string]*version{}, bodies: map[string]*body{},
		results: map[branchCall]*version{}, refusals: map[branchCall]string{}, bindings: map[[2]*version]*version{},
	}
}

// remembered returns m[key], and computes it if it is missing.
func remembered[K comparable, V any](m map[K]V, key K, compute func() V) V {
	value, known := m[key]
	if !known {
		value = compute()
		m[key] = value
	}
	return value
}

func (c *catalog) index(id string) int {
	return remembered(c.indexes, id, func() int {
		c.ids = append(c.ids, id)
		return len(c.ids) - 1
	})
}

func (c *catalog) intern(a Account) *version {
	return remembered(c.versions, string(Encode(a)), func() *version { return &version{a} })
}

// opened returns an account as both regions have it at the start.
func (c *catalog) opened(id string) *version {
	return remembered(c.openings, id, func() *version {
		kind, ref, _ := SplitID(id)
		start, isOpen := map[string]Opening{KindBuyer: {"CNY", openingBalance}, KindMerchant: {"CNY", 0}, KindArticle: {"", openingStock}}[kind]
		if !isOpen || ref != "" {
			return c.intern(Account{})
		}
		return c.intern(Account{Events: Events{{Operation: Operation{Account: id, Open: &start}, Gid: "opening"}}})
	})
}

func (c *catalog) after(before *version, b *body, i int, op operationOnBranch) *version {
	return remembered(c.results, branchCall{before, b, i, op}, func() *version {
		a, real := before.Account, branchNamed(b.steps[i].Branch)
		a.Events, a.Pending = slices.Clone(a.Events), slices.Clone(a.Pending)
		map[operationOnBranch]func(*Account, Posting){try: real.Try, confirm: real.Confirm, cancelTry: real.Cancel}[op](&a, b.steps[i].Posting)
		return c.intern(a)
	})
}

// refusal returns "" if a try may proceed.
func (c *catalog) refusal(before *version, b *body, i int) string {
	return remembered(c.refusals, branchCall{before, b, i, check}, func() string {
		if err := branchNamed(b.steps[i].Branch).Check(before.Account, b.steps[i].Posting); err != nil {
			return err.Error()
		}
		return ""
	})
}

// bodyOf decodes a transaction as its participant would.
func (c *catalog) bodyOf(tx client.Tx) *body {
	return remembered(c.bodies, string(Encode([]any{tx.Gid, tx.Branches, tx.Labels[replayLabel]})), func() *body {
		b := &body{gid: tx.Gid, slot: slot.Of(tx.Gid), payloads: Digest(tx.Branches), global: tx.Options.Durability == client.Global, isReplay: tx.Labels[replayLabel] != ""}
		for _, sent := range tx.Branches {
			s := BranchCall{Branch: strings.TrimSuffix(strings.TrimPrefix(sent.Try, "lockstep://"+modelName+"/"), "/try")}
			if err := json.Unmarshal(sent.Payload, &s.Posting); err != nil {
				panic(err)
			}
			b.steps = append(b.steps, s)
		}
		b.op = b.steps[0].Event.Operation
		b.payer, b.request = b.op.Payer(), Digest(b.op)
		if b.op.Refund != nil {
			b.request = b.op.RequestDigest()
		}
		return b
	})
}

func (c *catalog) positionOf(r Request, action Action, nowMS int64) *position {
	p := &position{request: r, action: action, nowMS: nowMS, next: map[answerKey]*position{}}
	if execute, ok := action.(Execute); ok {
		p.body = c.bodyOf(execute.Tx)
	}
	return p
}

// read returns an account as a read reports it: a key includes the binding in an order's stamp.
func (m *model) read(w *world, id string) *version {
	found := m.state(w, id)
	if !strings.HasPrefix(id, KindKey) {
		return found
	}
	for i, order := range w.accounts {
		if order.version == nil || !strings.HasPrefix(m.ids[i], KindOrder) {
			continue
		}
		if binding := order.StampBinding(); binding.Account == id {
			found = remembered(m.bindings, [2]*version{found, order.version}, func() *version { return m.intern(found.WithBinding(binding)) })
		}
	}
	return found
}

// answer builds the Answer to an action from its key.
func (m *model) answer(p *position, key answerKey) Answer {
	answer := Answer{Kind: key.kind, AsSent: key.asSent, AtCommit: key.atCommit}
	switch key.kind {
	case Failed, InDoubt:
		answer.Err = InDoubtProblem("%s", key.kind)
	case Screened:
		answer.Denied = key.text
	case Loaded:
		answer.Accounts = View{}
		for i, id := range p.action.(Read).IDs {
			snap := Snapshot{Account: key.accounts[i].Account, Region: "west", Format: m.format, epoch: m.epoch(id, key.stage.moves())}
			if m.startsInEast(id) && key.stage == failedOver {
				snap.FailedRegion, snap.blocked = "east", key.blocked
			}
			answer.Accounts[id] = snap
		}
	case Replied:
		for i, value := range strings.Fields(key.text) {
			answer.Replies = append(answer.Replies, &client.AccountValue{Account: p.action.(Ask).Questions[i], Region: "west", Value: []byte(value)})
		}
	case Found, Executed:
		answer.Transaction = m.report(p, key)
	}
	return answer
}

func (m *model) epoch(id string, moves uint8) int64 {
	if m.startsInEast(id) {
		return 1 + int64(moves)
	}
	return 1
}

func (m *model) report(p *position, key answerKey) client.State {
	tx := &apipb.Transaction{BegunAt: 1, Epoch: 1, Phase: map[phase]apipb.Phase{
		trying: apipb.Phase_PHASE_RUNNING, committing: apipb.Phase_PHASE_COMMITTING, committed: apipb.Phase_PHASE_COMMITTED, aborted: apipb.Phase_PHASE_ABORTED,
		aborting: apipb.Phase_PHASE_ABORTING,
	}[key.phase]}
	if lookUp, ok := p.action.(LookUp); ok {
		tx.Gid = lookUp.Gid
	} else {
		tx.Gid, tx.Epoch = p.body.gid, m.epoch(p.body.payer, key.moves)
	}
	if key.phase != trying {
		tx.DecidedAt, tx.Reason = 1, key.text
	}
	tx.Labels = map[string]string{}
	if tx.Reason == operatorsGuess {
		tx.Labels[operatorLabel] = "true"
	}
	if key.rebuilt {
		tx.Labels[rebuiltLabel] = "true"
	}
	return client.State{Transaction: tx}
}

// operatorsGuess is the reason of an operator's abort. It lacks operatorsReason, so only the label shows who decided.
const operatorsGuess = "a guess"
