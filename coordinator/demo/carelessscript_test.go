package demo

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// This file writes the calls of one transfer, and then makes mistakes in them.

// ledgerService is a replicated service with a debit and a credit.
type ledgerService struct {
	name, debit, credit, accountField, amountField string
	// opening is the body that opens an account.
	opening string
}

var carelessServices = []ledgerService{
	{"credits", "spend", "earn", "user", "amount", `{"user":%q,"amount":%d}`},
	{"points", "send", "award", "member", "points", `{"id":%q,"row":{"points":%d}}`},
}

// change returns what a branch adds to its account.
func (l ledgerService) change(b scriptedBranch) (amount int64) {
	switch number := b.Payload[l.amountField].(type) {
	case int:
		amount = int64(number)
	case float64:
		amount = int64(number)
	}
	if strings.Contains(b.Confirm, "/"+l.debit+"/") {
		return -amount
	}
	return amount
}

// The homes of these accounts are in both regions.
var carelessAccounts = []string{"ann", "bob", "eve", "dan", "joe", "kim"}

const carelessOpening = 1_000_000

// The ways in which a client runs a transaction.
const (
	styleExecute  = "execute"
	styleBegin    = "begin with branches"
	styleRegister = "begin and register"
	styleDTM      = "dtm"
)

type scriptedBranch struct {
	ID, Name, Try, Confirm, Cancel, Account string
	Payload                                 map[string]any
}

type scriptedCall struct {
	// Verb is execute, begin, register, commit or abort at the coordinator, or try, confirm or cancel at the service.
	Verb, Gid string
	Branches  []scriptedBranch
}

type script struct {
	gid, style string
	service    ledgerService
	calls      []scriptedCall
	mistakes   []string
	// aliases are addresses of the service that are not registered.
	aliases []string
	// answers are those to its calls so far. wasInterrupted means that a region was lost or returned while it ran.
	answers        []string
	wasInterrupted bool
	isAcknowledged bool
}

func (s *script) String() string {
	return fmt.Sprintf("%s (%s at %s, mistakes %q): %+v", s.gid, s.style, s.service.name, s.mistakes, s.calls)
}

func pick[T any](rnd *rand.Rand, from []T) T { return from[rnd.IntN(len(from))] }

func (b *scriptedBranch) moveTo(base string) {
	b.Try, b.Confirm, b.Cancel = base+"/try", base+"/confirm", base+"/cancel"
}

// correctScript returns a transfer between two accounts.
func correctScript(rnd *rand.Rand, name string) *script {
	s := &script{service: pick(rnd, carelessServices), style: pick(rnd, []string{styleExecute, styleBegin, styleRegister, styleDTM})}
	s.gid = "{" + pick(rnd, carelessAccounts) + "}" + name
	order, amount := rnd.Perm(len(carelessAccounts)), 1+rnd.IntN(1000)
	branch := func(i int, name string) scriptedBranch {
		b := scriptedBranch{ID: fmt.Sprintf("%02d", i+1), Name: name, Payload: map[string]any{s.service.accountField: carelessAccounts[order[i]], s.service.amountField: amount}}
		b.moveTo("lockstep://" + s.service.name + "/" + name)
		return b
	}
	add := func(verb string, branches ...scriptedBranch) {
		s.calls = append(s.calls, scriptedCall{verb, s.gid, branches})
	}
	debit, credit := func() scriptedBranch { return branch(0, s.service.debit) }, func() scriptedBranch { return branch(1, s.service.credit) }
	switch s.style {
	case styleExecute:
		add("execute", debit(), credit())
		return s
	case styleBegin:
		add("begin", debit(), credit())
		add("try", debit())
		add("try", credit())
	default:
		add("begin")
		add("register", debit())
		add("try", debit())
		add("register", credit())
		add("try", credit())
	}
	add("commit")
	return s
}

func (c scriptedCall) clone() scriptedCall {
	c.Branches = slices.Clone(c.Branches)
	for i := range c.Branches {
		c.Branches[i].Payload = maps.Clone(c.Branches[i].Payload)
	}
	return c
}

// branchMistakes change one branch, either in one call or in all.
var branchMistakes = map[string]func(rnd *rand.Rand, s *script, b *scriptedBranch){
	"misspelled confirm": func(_ *rand.Rand, _ *script, b *scriptedBranch) {
		b.Confirm = strings.Replace(b.Confirm, "/confirm", "/comfirm", 1)
	},
	"misspelled cancel":       func(_ *rand.Rand, _ *script, b *scriptedBranch) { b.Cancel += "l" },
	"swapped confirm, cancel": func(_ *rand.Rand, _ *script, b *scriptedBranch) { b.Confirm, b.Cancel = b.Cancel, b.Confirm },
	"no try URL":              func(_ *rand.Rand, _ *script, b *scriptedBranch) { b.Try = "" },
	"the debit's confirm": func(_ *rand.Rand, s *script, b *scriptedBranch) {
		b.Confirm = "lockstep://" + s.service.name + "/" + s.service.debit + "/confirm"
	},
	"misspelled branch": func(_ *rand.Rand, s *script, b *scriptedBranch) {
		b.moveTo("lockstep://" + s.service.name + "/x" + b.Name)
	},
	"misspelled participant": func(_ *rand.Rand, s *script, b *scriptedBranch) {
		b.moveTo("lockstep://x" + s.service.name + "/" + b.Name)
	},
	"another host name": func(rnd *rand.Rand, s *script, b *scriptedBranch) { b.moveTo(pick(rnd, s.aliases) + "/" + b.Name) },
	"another branch": func(rnd *rand.Rand, s *script, b *scriptedBranch) {
		b.Name = pick(rnd, []string{s.service.debit, s.service.credit})
		b.moveTo("lockstep://" + s.service.name + "/" + b.Name)
	},
	"another id":       func(rnd *rand.Rand, _ *script, b *scriptedBranch) { b.ID = pick(rnd, []string{"01", "02", "03"}) },
	"routed elsewhere": func(rnd *rand.Rand, _ *script, b *scriptedBranch) { b.Account = pick(rnd, carelessAccounts) },
	"another account": func(rnd *rand.Rand, s *script, b *scriptedBranch) {
		b.Payload[s.service.accountField] = pick(rnd, append([]string{"nobody"}, carelessAccounts...))
	},
	"another amount": func(rnd *rand.Rand, s *script, b *scriptedBranch) {
		b.Payload[s.service.amountField] = pick(rnd, []any{1001, 0, -5, 100 * carelessOpening, "7", nil, 2.5})
	},
	"misspelled field": func(_ *rand.Rand, s *script, b *scriptedBranch) {
		b.Payload["amout"] = b.Payload[s.service.amountField]
		delete(b.Payload, s.service.amountField)
	},
}

// callMistakes change the sequence of calls. i is the index of one of them.
var callMistakes = map[string]func(rnd *rand.Rand, s *script, i int){
	"skipped call":  func(_ *rand.Rand, s *script, i int) { s.calls = slices.Delete(s.calls, i, i+1) },
	"repeated call": func(rnd *rand.Rand, s *script, i int) { s.insert(rnd, s.calls[i].clone()) },
	"reordered call": func(rnd *rand.Rand, s *script, i int) {
		moved := s.calls[i]
		s.calls = slices.Delete(s.calls, i, i+1)
		s.insert(rnd, moved)
	},
	"another gid": func(_ *rand.Rand, s *script, i int) { s.calls[i].Gid = s.gid + "x" },
	"stray abort": func(rnd *rand.Rand, s *script, _ int) { s.insert(rnd, scriptedCall{Verb: "abort", Gid: s.gid}) },
	"own call at the service": func(rnd *rand.Rand, s *script, i int) {
		if own := s.calls[i].clone(); len(own.Branches) > 0 {
			own.Verb, own.Branches = pick(rnd, []string{"try", "try", "try", "confirm", "cancel"}), []scriptedBranch{pick(rnd, own.Branches)}
			branchMistakes[pick(rnd, []string{"another id", "another account", "another amount", "another branch"})](rnd, s, &own.Branches[0])
			s.insert(rnd, own)
		}
	},
	"forgotten branch": func(rnd *rand.Rand, s *script, _ int) {
		id := pick(rnd, []string{"01", "02"})
		for i := range s.calls {
			s.calls[i].Branches = slices.DeleteFunc(s.calls[i].Branches, func(b scriptedBranch) bool { return b.ID == id })
		}
	},
}

func (s *script) insert(rnd *rand.Rand, c scriptedCall) {
	s.calls = slices.Insert(s.calls, rnd.IntN(len(s.calls)+1), c)
}

// makeMistake makes one of the mistakes above.
func (s *script) makeMistake(rnd *rand.Rand) {
	if len(s.calls) == 0 {
		return
	}
	at := rnd.IntN(len(s.calls))
	if rnd.IntN(2) == 0 {
		name := pick(rnd, slices.Sorted(maps.Keys(callMistakes)))
		s.mistakes = append(s.mistakes, name)
		callMistakes[name](rnd, s, at)
		return
	}
	name, id, everywhere, seed := pick(rnd, slices.Sorted(maps.Keys(branchMistakes))), pick(rnd, []string{"01", "02"}), rnd.IntN(2) == 0, rnd.Uint64()
	s.mistakes = append(s.mistakes, name)
	for n := range s.calls {
		call := &s.calls[(at+n)%len(s.calls)]
		if i := slices.IndexFunc(call.Branches, func(b scriptedBranch) bool { return b.ID == id }); i >= 0 {
			branchMistakes[name](rand.New(rand.NewPCG(seed, 0)), s, &call.Branches[i])
			if !everywhere {
				return
			}
		}
	}
}
