package replicated

import "github.com/lockstep-tx/lockstep/participants/internal/bulkload"

func init() {
	bulkload.NewEncoder = func(table string) bulkload.Encoder {
		s := &store{name: table}
		s.compact.Store(true)
		return rowEncoder{s}
	}
}

// rowEncoder implements bulkload.Encoder.
type rowEncoder struct{ store *store }

func (r rowEncoder) Entry(a *bulkload.Account, p bulkload.Posting) []any {
	e := entry{Gid: p.Gid, Branch: p.Branch, Held: p.Held, Handler: p.Handler, Payload: p.Payload, State: posted, changedMillis: p.AtMillis}
	a.Posted += e.fingerprint()
	a.Postings++
	return []any{r.store.name, e.Gid, e.Branch, e.Account, e.Amount, e.Currency, e.Debit, e.Handler, r.store.storedPayload(e), e.State, e.RiskEpoch, e.changedMillis, e.checksum()}
}

func (r rowEncoder) Record(id string, a bulkload.Account, opening, state string) ([]any, error) {
	return r.store.recordColumns(id, record{Opening: opening, Settled: state, Current: state, Posted: a.Posted, Postings: a.Postings}, state)
}
