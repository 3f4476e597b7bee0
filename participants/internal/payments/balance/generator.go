package balance

import (
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/bulkload"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Generator produces the rows that requests would leave, for benchmarks. It runs the service's branches in memory.
type Generator struct {
	participant string
	emit        func(table string, row []any)
	encoder     bulkload.Encoder
	accounts    map[string]*generated
	// lastMillis is the time of the newest posting.
	lastMillis int64
}

type generated struct {
	state    core.Account
	postings bulkload.Account
}

// NewGenerator returns a generator that passes each row to emit.
func NewGenerator(participant string, emit func(table string, row []any)) *Generator {
	return &Generator{participant: participant, emit: emit, encoder: bulkload.NewEncoder(new(Service).table().Name), accounts: map[string]*generated{}}
}

// Open opens a buyer, merchant or article, and returns the committed transaction.
func (g *Generator) Open(kind, id string, balance, atMillis int64) (client.Tx, error) {
	opened := &core.Opening{Balance: balance}
	if kind != core.KindArticle {
		opened.Currency = money.DefaultCurrency
	}
	return g.commit(core.Event{Operation: core.Operation{Account: core.AccountID(kind, "", id), Open: opened}}, atMillis)
}

// PayLast pays a buyer's last order, and returns the committed transaction. It emits and forgets both accounts.
func (g *Generator) PayLast(in payment.Request, key string, atMillis int64) (client.Tx, error) {
	if err := in.Check(key); err != nil {
		return client.Tx{}, err
	}
	op := core.Operation{Account: core.OrderID(in.Merchant, in.OrderNo), Pay: &in}
	tx, err := g.commit(core.Event{Operation: op, Stamp: &core.Stamp{Key: core.Digest(key), AtMS: atMillis, Keep: true}}, atMillis)
	if err != nil {
		return tx, err
	}
	return tx, errors.Join(g.finish(op.Account), g.finish(op.Payer()))
}

// Close emits the remaining accounts, and marks the index of the lists as complete.
func (g *Generator) Close() (err error) {
	for id := range g.accounts {
		err = errors.Join(err, g.finish(id))
	}
	g.emit(listingTable, listing.FilledRow(g.lastMillis+1))
	return err
}

func (g *Generator) commit(e core.Event, atMillis int64) (client.Tx, error) {
	tx := e.Transaction(g.participant)
	e.Gid = tx.Gid
	g.lastMillis = max(g.lastMillis, atMillis)
	for i, s := range e.Steps() {
		a, b := g.accounts[s.Account], core.Branches[s.Branch]
		if a == nil {
			a = &generated{}
			g.accounts[s.Account] = a
		}
		if err := b.Check(a.state, s.Posting); err != nil {
			return tx, fmt.Errorf("%s of %s: %w", s.Branch, s.Account, err)
		}
		b.Try(&a.state, s.Posting)
		b.Confirm(&a.state, s.Posting)
		g.emit("lockstep_entry", g.encoder.Entry(&a.postings, bulkload.Posting{
			Gid: tx.Gid, Branch: tx.Branches[i].ID, Handler: s.Branch, Payload: string(tx.Branches[i].Payload), Held: b.Effect(s.Posting), AtMillis: atMillis,
		}))
	}
	return tx, nil
}

func (g *Generator) finish(id string) error {
	a := g.accounts[id]
	delete(g.accounts, id)
	state := string(core.Encode(a.state))
	row, err := g.encoder.Record(id, a.postings, string(core.Encode(core.Account{})), state)
	if err != nil {
		return err
	}
	g.emit("lockstep_account", row)
	g.emit(Table, rowOf(id, a.state, state))
	if isListed(id) {
		for _, row := range listing.Rows(itemsOf(id, a.state)) {
			g.emit(listingTable, row)
		}
	}
	return nil
}
