package careless

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// This file writes the calls of one correct transfer.

// The ways in which a client runs a transaction.
const (
	StyleExecute  = "execute"
	StyleBegin    = "begin with branches"
	StyleRegister = "begin and register"
	StyleDTM      = "dtm"
)

// Branch is one branch as a call names it.
type Branch struct {
	ID, Name, Try, Confirm, Cancel, Account string
	Payload                                 map[string]any
}

// Call is one request of a script.
type Call struct {
	// Verb is execute, begin, register, commit or abort at the coordinator, or try, confirm or cancel at the service.
	Verb, Gid string
	Branches  []Branch
}

// Script is the calls of one transfer.
type Script struct {
	Gid, Style string
	Service    Service
	Calls      []Call
	Mistakes   []string
	// Answers are those to its calls so far. WasInterrupted means that a region was lost or returned while it ran.
	Answers        []string
	WasInterrupted bool
	IsAcknowledged bool

	accounts []string
	// aliases are addresses of the service that are not registered.
	aliases []string
}

func (s *Script) String() string {
	return fmt.Sprintf("%s (%s at %s, mistakes %q): %+v", s.Gid, s.Style, s.Service.Name, s.Mistakes, s.Calls)
}

func pick[T any](rnd *rand.Rand, from []T) T { return from[rnd.IntN(len(from))] }

// MoveTo sets the three addresses.
func (b *Branch) MoveTo(base string) {
	b.Try, b.Confirm, b.Cancel = base+"/try", base+"/confirm", base+"/cancel"
}

// correctScript returns a transfer between two accounts.
func (c *Client) correctScript(rnd *rand.Rand, name string) *Script {
	s := &Script{accounts: c.Accounts, Service: pick(rnd, c.Services), Style: pick(rnd, []string{StyleExecute, StyleBegin, StyleRegister, StyleDTM})}
	s.Gid = "{" + pick(rnd, s.accounts) + "}" + name
	for _, region := range c.allRegions() {
		s.aliases = append(s.aliases, strings.Replace(s.Service.URLs[region], "127.0.0.1", "localhost", 1))
	}
	order, amount := rnd.Perm(len(s.accounts)), 1+rnd.IntN(c.MaxAmount)
	branch := func(i int, name string) Branch {
		return s.Service.Branch(fmt.Sprintf("%02d", i+1), name, s.accounts[order[i]], amount)
	}
	add := func(verb string, branches ...Branch) {
		s.Calls = append(s.Calls, Call{verb, s.Gid, branches})
	}
	debit, credit := func() Branch { return branch(0, s.Service.Debit) }, func() Branch { return branch(1, s.Service.Credit) }
	switch s.Style {
	case StyleExecute:
		add("execute", debit(), credit())
		return s
	case StyleBegin:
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
