package shop

import (
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/bulkload"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Generator produces the rows that requests would leave, for benchmarks. It runs the service's branches in memory.
type Generator struct {
	participant string
	emit        func(table string, row []any)
	encoder     bulkload.Encoder
	accounts    map[string]*generated
}

type generated struct {
	state    account
	postings bulkload.Account
}

// NewGenerator returns a generator that passes each row to emit.
func NewGenerator(participant string, emit func(table string, row []any)) *Generator {
	return &Generator{participant: participant, emit: emit, encoder: bulkload.NewEncoder(new(Service).table().Name), accounts: map[string]*generated{}}
}

// Open opens a buyer, merchant or article, and returns the committed transaction.
func (g *Generator) Open(kind, id string, balance, atMillis int64) (client.Tx, error) {
	opened := &opening{Balance: balance}
	if kind != kindArticle {
		opened.Currency = money.DefaultCurrency
	}
	return g.commit(event{operation: operation{Account: accountID(kind, "", id), Open: opened}}, atMillis)
}

// PayLast pays a buyer's last order, and returns the committed transaction. It emits and forgets both accounts.
func (g *Generator) PayLast(in payment.Request, key string, atMillis int64) (client.Tx, error) {
	if err := in.Check(key); err != nil {
		return client.Tx{}, err
	}
	op := operation{Account: orderID(in.Merchant, in.OrderNo), Pay: &in}
	tx, err := g.commit(event{operation: op, Stamp: &stamp{Key: digest(key), AtMS: atMillis, Keep: true}}, atMillis)
	if err != nil {
		return tx, err
	}
	return tx, errors.Join(g.finish(op.Account), g.finish(op.payer()))
}

// Close emits the remaining accounts.
func (g *Generator) Close() (err error) {
	for id := range g.accounts {
		err = errors.Join(err, g.finish(id))
	}
	return err
}

func (g *Generator) commit(e event, atMillis int64) (client.Tx, error) {
	tx := e.transaction(g.participant)
	e.Gid = tx.Gid
	for i, s := range e.steps() {
		a, b := g.accounts[s.Account], branches[s.branch]
		if a == nil {
			a = &generated{}
			g.accounts[s.Account] = a
		}
		if err := b.Check(a.state, s.posting); err != nil {
			return tx, fmt.Errorf("%s of %s: %w", s.branch, s.Account, err)
		}
		b.Try(&a.state, s.posting)
		b.Confirm(&a.state, s.posting)
		g.emit("lockstep_entry", g.encoder.Entry(&a.postings, bulkload.Posting{
			Gid: tx.Gid, Branch: tx.Branches[i].ID, Handler: s.branch, Payload: string(tx.Branches[i].Payload), Held: b.Effect(s.posting), AtMillis: atMillis,
		}))
	}
	return tx, nil
}

func (g *Generator) finish(id string) error {
	a := g.accounts[id]
	delete(g.accounts, id)
	state := string(encode(a.state))
	row, err := g.encoder.Record(id, a.postings, string(encode(account{})), state)
	if err != nil {
		return err
	}
	g.emit("lockstep_account", row)
	g.emit(Table, rowOf(id, a.state, state))
	return nil
}
