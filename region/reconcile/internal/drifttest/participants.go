package drifttest

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// BarrierOnlyLedger returns a participant that has only barrier rows, and gives all slots to east.
func BarrierOnlyLedger(p *Pair, owners *slot.Map, movable bool) (*Books, *registry.Table) {
	p.T.Helper()
	b := NewBooks(p)
	for key, in := range b.Has {
		in.Books = nil
		in.Ops = map[string]string{"try": "try", "cancel": "cancel"}
		if slices.ContainsFunc(p.Rows, func(row engine.Row) bool { return string(row.Gid) == in.Gid && row.Phase == txn.PhaseCommitted }) {
			in.Ops = map[string]string{"try": "try", "confirm": "confirm"}
		}
		b.Has[key] = in
	}
	for n := range owners {
		owners[n] = slot.Owner{Region: "east", Epoch: 101}
	}
	return b, registry.NewTable([]registry.Participant{{Name: "ledger", Can: &registry.Capabilities{Apply: true, Movable: movable}, AccountField: "account",
		Endpoints: map[string]string{"east": "http://ledger.pay.example:8080/api/v1/ledger", "west": "http://ledger.west.example/ledger"}}})
}

// Heard is a participant that notes its branch calls, and shows the last one to an inspection.
type Heard struct{ Paths *[]string }

func (h Heard) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if !strings.HasSuffix(r.URL.Path, protocol.Inspect) {
		*h.Paths = append(*h.Paths, r.URL.Path)
		return w.Result(), nil
	}
	ops := map[string]string{}
	for _, path := range *h.Paths {
		op := strings.Replace(path[strings.LastIndex(path, "/")+1:], "apply", "confirm", 1)
		ops[op] = op
	}
	err := json.NewEncoder(w).Encode([]protocol.Inspected{{Ops: ops}})
	return w.Result(), err
}

func LedgerAt(endpoint string) *registry.Table {
	return registry.NewTable([]registry.Participant{{Name: "ledger", Endpoints: map[string]string{"east": endpoint}, Can: &registry.Capabilities{Apply: true}}})
}

// Books are the wallets of both regions: they have posted, or voided, what the journal's rows say.
type Books struct {
	T *testing.T
	// Has is what the books have of a branch, by gid and branch.
	Has map[string]protocol.Inspected
}

// Pays is what the payload of a made-up branch does.
func Pays(t *testing.T, payload []byte) protocol.Effect {
	t.Helper()
	var p struct {
		Account, Currency string
		Amount            int64
	}
	if err := json.Unmarshal(payload, &p); err != nil {
		t.Fatal(err)
	}
	return protocol.Effect{Account: p.Account, Amount: p.Amount, Currency: p.Currency, Debit: true}
}

func NewBooks(p *Pair) *Books {
	p.T.Helper()
	b := &Books{T: p.T, Has: map[string]protocol.Inspected{}}
	for i := range p.Rows {
		row := &p.Rows[i]
		tx, err := record.FromParts(row.Closed, row.Progress, row.Decision, row.Finish, row.DecisionEpoch, row.FinishEpoch)
		if err != nil {
			p.T.Fatal(err)
		}
		for _, branch := range tx.State.Branches {
			in := protocol.Inspected{Gid: string(row.Gid), Branch: string(branch.ID), Ops: map[string]string{"try": "done", "cancel": "done"}, Books: &protocol.Books{State: "voided"}}
			if row.Phase == txn.PhaseCommitted {
				in.Ops = map[string]string{"try": "done", "confirm": "done"}
				e := Pays(p.T, branch.Payload)
				in.Books = Posted(e)
			}
			b.Has[in.Gid+" "+in.Branch] = in
		}
	}
	return b
}

// Posted is a payment as the books have it.
func Posted(e protocol.Effect) *protocol.Books {
	return &protocol.Books{State: "posted", Legs: []protocol.Leg{{Debit: e.Account, Credit: "house", Amount: e.Amount, Currency: e.Currency}},
		Entries: []protocol.Effect{e, {Account: "house", Amount: e.Amount, Currency: e.Currency}}}
}

// RoundTrip answers as a participant of the kit.
func (b *Books) RoundTrip(r *http.Request) (*http.Response, error) {
	var out []any
	var in []struct {
		Gid, Branch string
		Payload     []byte
	}
	raw, err := io.ReadAll(r.Body)
	if err == nil && len(raw) > 0 {
		err = json.Unmarshal(raw, &in)
	}
	if err != nil {
		return nil, err
	}
	for _, q := range in {
		switch {
		case strings.HasSuffix(r.URL.Path, protocol.Inspect):
			out = append(out, b.Has[q.Gid+" "+q.Branch])
		case strings.HasSuffix(r.URL.Path, protocol.Effects):
			out = append(out, messages.Effects{Known: true, Legs: []protocol.Effect{Pays(b.T, q.Payload)}})
		}
	}
	answer := "[]"
	if out != nil {
		raw, err := json.Marshal(out)
		if err != nil {
			return nil, err
		}
		answer = string(raw)
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(answer)), Request: r}, nil
}

// Copied notes that both regions' accounts have all that the journals say.
func (p *Pair) Copied() {
	p.T.Helper()
	seqs := map[[2]int]uint64{}
	for i := range p.Rows {
		seqs[[2]int{1, p.Rows[i].Slot}] = p.Rows[i].Finish.Seq
	}
	for _, s := range []*Side{p.East, p.West} {
		if err := s.Journal.SetApplied(p.T.Context(), seqs); err != nil {
			p.T.Fatal(err)
		}
	}
}

// NumberedAccounts is a participant with the accounts 0 to total-1. The rows from AlteredFrom on differ from their records.
type NumberedAccounts struct {
	Postings int
	t        *testing.T
	total    int
	// Reversed stands for another collation, and unpaged for an older release.
	Reversed, Unpaged       bool
	AlteredFrom, Summarized atomic.Int64
	// LastChanged gives the last account a recent entry.
	LastChanged, Down atomic.Bool
	// HistoryRows is what each of its WholeAudits reports. With 0, it serves no audit.
	HistoryRows int
	WholeAudits atomic.Int64
}

func (p *NumberedAccounts) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var answer any = []string{}
	switch {
	case p.Down.Load():
		w.WriteHeader(http.StatusInternalServerError)
	case r.URL.Path == protocol.Audit && p.HistoryRows > 0 && !r.URL.Query().Has("changed_since"):
		p.WholeAudits.Add(1)
		answer = map[string]any{"fences": []any{}, "history_rows": p.HistoryRows}
	case r.URL.Path != protocol.Check:
	case p.Unpaged:
		answer = p.digests(p.ids(0, p.total))
	case r.Method == http.MethodGet:
		answer = map[string]bool{"paged": true}
	default:
		answer = p.page(r)
	}
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		p.t.Error(err)
	}
}

func (p *NumberedAccounts) page(r *http.Request) any {
	var in struct {
		Accounts     []string
		Cursor       string
		ChangedSince int64 `json:"changed_since"`
	}
	switch err := json.NewDecoder(r.Body).Decode(&in); {
	case err != nil:
		p.t.Error(err)
	case in.Accounts != nil:
		return p.digests(in.Accounts)
	case in.ChangedSince > 0 && p.LastChanged.Load():
		return messages.IDPage{IDs: []string{strconv.Itoa(p.total - 1)}}
	case in.ChangedSince > 0:
		return messages.IDPage{}
	}
	from := p.number(cmp.Or(in.Cursor, "0"))
	page := messages.IDPage{IDs: p.ids(from, min(from+messages.AccountsPerPage, p.total)), Total: p.total}
	if from+messages.AccountsPerPage < p.total {
		page.Next = strconv.Itoa(from + messages.AccountsPerPage)
	}
	return page
}

func (p *NumberedAccounts) number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		p.t.Error(err)
	}
	return n
}

func (p *NumberedAccounts) ids(from, to int) (ids []string) {
	for i := from; i < to; i++ {
		n := i
		if p.Reversed {
			n = p.total - 1 - i
		}
		ids = append(ids, strconv.Itoa(n))
	}
	return ids
}

func (p *NumberedAccounts) digests(ids []string) any {
	p.Summarized.Add(int64(len(ids)))
	all := map[string]json.RawMessage{}
	for _, id := range ids {
		all[id] = json.RawMessage(`{"postings":` + strconv.Itoa(p.Postings) + `}`)
		if int64(p.number(id)) >= p.AlteredFrom.Load() {
			all[id] = json.RawMessage(`{"row":"1","want":"2"}`)
		}
	}
	return map[string]any{"accounts": all}
}

// NumberedCards starts a participant in two regions. West's last account is altered.
func NumberedCards(t *testing.T, total int) (table *registry.Table, east, west *NumberedAccounts) {
	east, west = &NumberedAccounts{t: t, total: total}, &NumberedAccounts{t: t, total: total}
	east.AlteredFrom.Store(int64(total))
	west.AlteredFrom.Store(int64(total - 1))
	endpoints := map[string]string{}
	for region, participant := range map[string]http.Handler{"east": east, "west": west} {
		server := httptest.NewServer(participant)
		t.Cleanup(server.Close)
		endpoints[region] = server.URL
	}
	table = registry.NewTable([]registry.Participant{{Name: "cards", Endpoints: endpoints, Can: &registry.Capabilities{Apply: true}}})
	return table, east, west
}
