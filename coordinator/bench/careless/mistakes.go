package careless

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
)

// This file makes mistakes in a script.

func (c Call) clone() Call {
	c.Branches = slices.Clone(c.Branches)
	for i := range c.Branches {
		c.Branches[i].Payload = maps.Clone(c.Branches[i].Payload)
	}
	return c
}

// branchMistakes change one branch, either in one call or in all.
var branchMistakes = map[string]func(rnd *rand.Rand, s *Script, b *Branch){
	"misspelled confirm": func(_ *rand.Rand, _ *Script, b *Branch) {
		b.Confirm = strings.Replace(b.Confirm, "/confirm", "/comfirm", 1)
	},
	"misspelled cancel":       func(_ *rand.Rand, _ *Script, b *Branch) { b.Cancel += "l" },
	"swapped confirm, cancel": func(_ *rand.Rand, _ *Script, b *Branch) { b.Confirm, b.Cancel = b.Cancel, b.Confirm },
	"no try URL":              func(_ *rand.Rand, _ *Script, b *Branch) { b.Try = "" },
	"the debit's confirm": func(_ *rand.Rand, s *Script, b *Branch) {
		b.Confirm = "lockstep://" + s.Service.Name + "/" + s.Service.Debit + "/confirm"
	},
	"misspelled branch": func(_ *rand.Rand, s *Script, b *Branch) {
		b.MoveTo("lockstep://" + s.Service.Name + "/x" + b.Name)
	},
	"misspelled participant": func(_ *rand.Rand, s *Script, b *Branch) {
		b.MoveTo("lockstep://x" + s.Service.Name + "/" + b.Name)
	},
	"another host name": func(rnd *rand.Rand, s *Script, b *Branch) { b.MoveTo(pick(rnd, s.aliases) + "/" + b.Name) },
	"another branch": func(rnd *rand.Rand, s *Script, b *Branch) {
		b.Name = pick(rnd, []string{s.Service.Debit, s.Service.Credit})
		b.MoveTo("lockstep://" + s.Service.Name + "/" + b.Name)
	},
	"another id":       func(rnd *rand.Rand, _ *Script, b *Branch) { b.ID = pick(rnd, []string{"01", "02", "03"}) },
	"routed elsewhere": func(rnd *rand.Rand, s *Script, b *Branch) { b.Account = pick(rnd, s.accounts) },
	"another account": func(rnd *rand.Rand, s *Script, b *Branch) {
		b.Payload[s.Service.AccountField] = pick(rnd, append([]string{"nobody"}, s.accounts...))
	},
	"another amount": func(rnd *rand.Rand, s *Script, b *Branch) {
		amount, scale := s.Service.amount, s.Service.Scale
		wrong := []any{amount(1001, scale), amount(0, scale), amount(-5, scale), amount(100*Opening, scale), "7", nil, amount(25, scale+1)}
		b.Payload = with(b.Payload, s.Service.AmountPath, pick(rnd, wrong))
	},
	"misspelled field": func(_ *rand.Rand, s *Script, b *Branch) {
		b.Payload["amout"] = b.Payload[s.Service.AmountPath[0]]
		delete(b.Payload, s.Service.AmountPath[0])
	},
}

// callMistakes change the sequence of calls. i is the index of one of them.
var callMistakes = map[string]func(rnd *rand.Rand, s *Script, i int){
	"skipped call":  func(_ *rand.Rand, s *Script, i int) { s.Calls = slices.Delete(s.Calls, i, i+1) },
	"repeated call": func(rnd *rand.Rand, s *Script, i int) { s.insert(rnd, s.Calls[i].clone()) },
	"reordered call": func(rnd *rand.Rand, s *Script, i int) {
		moved := s.Calls[i]
		s.Calls = slices.Delete(s.Calls, i, i+1)
		s.insert(rnd, moved)
	},
	"another gid": func(_ *rand.Rand, s *Script, i int) { s.Calls[i].Gid = s.Gid + "x" },
	"stray abort": func(rnd *rand.Rand, s *Script, _ int) { s.insert(rnd, Call{Verb: "abort", Gid: s.Gid}) },
	"own call at the service": func(rnd *rand.Rand, s *Script, i int) {
		if own := s.Calls[i].clone(); len(own.Branches) > 0 {
			own.Verb, own.Branches = pick(rnd, []string{"try", "try", "try", "confirm", "cancel"}), []Branch{pick(rnd, own.Branches)}
			branchMistakes[pick(rnd, []string{"another id", "another account", "another amount", "another branch"})](rnd, s, &own.Branches[0])
			s.insert(rnd, own)
		}
	},
	"forgotten branch": func(rnd *rand.Rand, s *Script, _ int) {
		id := pick(rnd, []string{"01", "02"})
		for i := range s.Calls {
			s.Calls[i].Branches = slices.DeleteFunc(s.Calls[i].Branches, func(b Branch) bool { return b.ID == id })
		}
	},
}

func (s *Script) insert(rnd *rand.Rand, c Call) {
	s.Calls = slices.Insert(s.Calls, rnd.IntN(len(s.Calls)+1), c)
}

// makeMistake makes one of the mistakes above.
func (s *Script) makeMistake(rnd *rand.Rand) {
	if len(s.Calls) == 0 {
		return
	}
	at := rnd.IntN(len(s.Calls))
	if rnd.IntN(2) == 0 {
		name := pick(rnd, slices.Sorted(maps.Keys(callMistakes)))
		s.Mistakes = append(s.Mistakes, name)
		callMistakes[name](rnd, s, at)
		return
	}
	name, id, everywhere, seed := pick(rnd, slices.Sorted(maps.Keys(branchMistakes))), pick(rnd, []string{"01", "02"}), rnd.IntN(2) == 0, rnd.Uint64()
	s.Mistakes = append(s.Mistakes, name)
	for n := range s.Calls {
		call := &s.Calls[(at+n)%len(s.Calls)]
		if i := slices.IndexFunc(call.Branches, func(b Branch) bool { return b.ID == id }); i >= 0 {
			branchMistakes[name](rand.New(rand.NewPCG(seed, 0)), s, &call.Branches[i])
			if !everywhere {
				return
			}
		}
	}
}
