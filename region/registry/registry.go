// Package registry knows the participants by name: one endpoint per region, and what each can do. It says where a branch
// call goes: to the endpoint in the home of its account.
//
// The law it keeps: a call whose participant, account or home is not known goes where its URL says, with the epoch of the
// transaction's own slot, so that an unregistered participant is called as DTM calls it. Resolve is pure; the Registry
// beside it keeps what it needs up to date.
//
// It is tested by a table of URLs, accounts and homes, and against an arbiter. Source: DESIGN sections 6 and 7; ADR 8.
package registry

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"sort"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// Scheme begins the URL of a branch that names its participant: lockstep://ledger/pay/confirm.
const Scheme = "lockstep://"

// Participant is one registered participant.
type Participant struct {
	Name string `json:"name"`
	// Endpoints by region: the base of its URLs, http(s)://host:port/path or host:port for gRPC.
	Endpoints map[string]string `json:"endpoints"`
	// Former are the bases of URLs that it had before: records in flight, journals and clients still carry them, and what they say is
	// its own.
	Former []string `json:"former,omitempty"`
	// AccountField is the field of a JSON payload that names the account, where the branch itself names none.
	AccountField string `json:"account_field,omitempty"`
	// Placement is what the operator declared; empty if nothing was. See EffectivePlacement.
	Placement Placement `json:"placement,omitempty"`
	// Pins lists, by region and in ascending order, the slots whose accounts a pinned participant keeps there.
	Pins map[string][]int `json:"pins,omitempty"`
	// Can is what the participant answered when it was last probed; nil before.
	Can *Capabilities `json:"can,omitempty"`
	// Format is the version of its own data that the participant may write. 0 means 1.
	Format int `json:"format,omitempty"`
	// Compacts means that its handovers carry only live state, and that its history is compacted; see package region/history.
	Compacts bool `json:"compacts,omitempty"`
	// ReplacesRows means that its postings are stored without barrier rows; see history.Enabling.
	ReplacesRows bool `json:"replaces_rows,omitempty"`
	// Tenants may use the participant in their transactions. Empty or AnyTenant admits all.
	Tenants []string `json:"tenants,omitempty"`
	// Rev is the row's revision in the arbiter; not stored.
	Rev int64 `json:"-"`
}

// Capabilities are what a participant's probe answers (GET {endpoint}/lockstep/probe).
type Capabilities struct {
	// Fenced: it checks epochs. One that is not is called without protection from an owner of before.
	Fenced bool `json:"fenced"`
	Batch  bool `json:"batch"`
	// Apply: it posts committed effects of other homes to its copy.
	Apply bool `json:"apply"`
	// Movable: it releases and adopts the accounts of a slot.
	Movable bool `json:"movable"`
	// Tries: it lists what was tried, raises fences, adopts without a release and lifts what it adopted so (ADR 9).
	Tries bool `json:"tries,omitempty"`
	// Settle: it ends a try by its name.
	Settle bool `json:"settle,omitempty"`
	// Hold: it rebuilds at a copy what a try holds whose home was lost.
	Hold bool `json:"hold,omitempty"`
	// Databases is the number of databases over which it spreads its accounts, or 0 for one.
	Databases int `json:"databases,omitempty"`
	// Format is the newest version of its own data that it can read, or 0 if it knows only one.
	Format int `json:"format,omitempty"`
	// History means that it serves package region/history.
	History bool `json:"history,omitempty"`
	// ReplaceRows means that it can store its postings without barrier rows.
	ReplaceRows bool `json:"replace_rows,omitempty"`
	// Replay means that it logs whole transactions, and executes a lost one again on request.
	Replay bool `json:"replay,omitempty"`
	// Plans means that its branches are stored with the plans of package region/plans.
	Plans bool `json:"plans,omitempty"`
}

var (
	nameRule  = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,31}$`)
	fieldRule = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.]{0,63}$`)
)

// Check reports everything that is wrong with p, each line with the field; nil when it is sound. regions are those of the
// deployment.
func (p *Participant) Check(regions []string) error {
	var errs []error
	if !nameRule.MatchString(p.Name) {
		errs = append(errs, fmt.Errorf("name: %q must be 1 to 32 lowercase letters, digits and dashes", p.Name))
	}
	if len(p.Endpoints) == 0 {
		errs = append(errs, errors.New("endpoints: none; give REGION=URL for each region"))
	}
	for region, e := range p.Endpoints {
		if !slices.Contains(regions, region) {
			errs = append(errs, fmt.Errorf("endpoints: no region %q; the deployment has %s", region, strings.Join(regions, ", ")))
		}
		u, err := url.Parse(e)
		if IsHTTP(e) && (err != nil || u.Host == "" || u.RawQuery != "" || u.Fragment != "") || strings.HasPrefix(e, Scheme) || strings.TrimSpace(e) == "" {
			errs = append(errs, fmt.Errorf("endpoints: %s=%q is not a base URL: use http://host:port/path or host:port", region, e))
		}
	}
	if p.AccountField != "" && !fieldRule.MatchString(p.AccountField) {
		errs = append(errs, fmt.Errorf("account-field: %q is not a JSON field name", p.AccountField))
	}
	if !slices.Contains([]Placement{"", Shared, Pinned, Replicated}, p.Placement) {
		errs = append(errs, fmt.Errorf("placement: %q is not shared, pinned or replicated", p.Placement))
	}
	return errors.Join(append(errs, p.checkTenants())...)
}

// At is the participant at other endpoints. Those that it leaves are among its former ones.
func (p Participant) At(endpoints map[string]string) Participant {
	known := map[string]bool{}
	for _, e := range p.Former {
		known[e] = true
	}
	for _, e := range p.Endpoints {
		known[baseOf(e)] = true
	}
	p.Endpoints, p.Former = endpoints, slices.Sorted(maps.Keys(known))
	p.Former = slices.DeleteFunc(p.Former, p.corrected)
	return p
}

// corrected says that a former base is a present endpoint, or differs from one by its path alone: the participant was not moved then, but
// registered wrongly, and what begins with the one goes where it says.
func (p *Participant) corrected(former string) bool {
	for _, e := range p.Endpoints {
		if now := baseOf(e); former == now || strings.HasPrefix(former, now+"/") || strings.HasPrefix(now, former+"/") {
			return true
		}
	}
	return false
}

func baseOf(endpoint string) string { return strings.TrimSuffix(endpoint, "/") }

// IsHTTP reports whether an endpoint or a branch URL is called over HTTP. Any other is called over gRPC.
func IsHTTP(u string) bool {
	return strings.HasPrefix(u, "http://") || strings.HasPrefix(u, "https://")
}

// Table is all participants as Resolve needs them. The zero Table knows none.
type Table struct {
	list  []Participant
	named map[string]*Participant // also the databases of a participant that has several
	// bases by length, the longest first: an absolute URL belongs to the longest one that begins it. Of equal ones a present
	// endpoint comes before a former one.
	bases []base
	// sites are the bases in normal form, and restricted is set if a participant limits its tenants.
	sites      []site
	restricted bool
	replicated []*Participant
}

type base struct {
	prefix string
	bytes  []byte // the same
	p      int
	former bool
}

// NewTable makes a table. The participants are not changed afterwards.
func NewTable(list []Participant) *Table {
	t := &Table{list: list, named: map[string]*Participant{}}
	for i := range list {
		for _, database := range list[i].Databases() {
			t.named[database.Name] = &database
		}
		t.named[list[i].Name] = &list[i]
		if list[i].EffectivePlacement() == Replicated {
			t.replicated = append(t.replicated, &list[i])
		}
		for _, e := range list[i].Endpoints {
			t.bases = append(t.bases, base{baseOf(e), []byte(baseOf(e)), i, false})
		}
	}
	for i := range list {
		for _, e := range list[i].Former {
			if list[i].corrected(e) {
				continue
			}
			t.bases = append(t.bases, base{e, []byte(e), i, true})
		}
	}
	sort.SliceStable(t.bases, func(i, j int) bool { return len(t.bases[i].prefix) > len(t.bases[j].prefix) })
	t.indexSites()
	return t
}

// All gives the participants in the order of their names. Read-only.
func (t *Table) All() []Participant {
	out := slices.Clone(t.list)
	sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
	return out
}

// Named gives a participant; nil when there is none of that name.
func (t *Table) Named(name string) *Participant {
	return t.named[name]
}

// Mentions is false where bytes cannot contain a URL of a participant's, registered under its name or not: what a transaction's
// record says of others is of no region's copies, and need not be read for them. It is many times cheaper than reading a record.
func (t *Table) Mentions(record []byte) bool {
	if bytes.Contains(record, []byte(Scheme)) {
		return true
	}
	for i := range t.bases {
		if bytes.Contains(record, t.bases[i].bytes) {
			return true
		}
	}
	return false
}

// Split gives the participant that a branch URL belongs to and the rest of the URL; nil and the URL for one that is not
// registered.
func (t *Table) Split(u string) (*Participant, string) {
	if rest, ok := strings.CutPrefix(u, Scheme); ok {
		name, path := rest, ""
		if i := strings.IndexAny(rest, "/?"); i >= 0 {
			name, path = rest[:i], rest[i:]
		}
		return t.Named(name), path
	}
	if b, rest := t.baseOf(u); b != nil {
		return &t.list[b.p], rest
	}
	return nil, u
}

// baseOf gives the base that an absolute URL begins with, and its rest; nil where it is nobody's.
func (t *Table) baseOf(u string) (*base, string) {
	for i := range t.bases {
		b := &t.bases[i]
		if rest, ok := strings.CutPrefix(u, b.prefix); ok && (rest == "" || rest[0] == '/' || rest[0] == '?') {
			return b, rest
		}
	}
	return nil, u
}

// Formerly gives the participant that had an endpoint before and has it no more; nil where nobody had.
func (t *Table) Formerly(endpoint string) *Participant {
	if b, rest := t.baseOf(baseOf(endpoint)); b != nil && rest == "" && b.former {
		return &t.list[b.p]
	}
	return nil
}

// Target is where a call goes and what it carries.
type Target struct {
	URL string
	// Slot and Epoch of the account; the transaction's own where no account is named.
	Slot  int
	Epoch slot.Epoch
	// Region is the account's home; "" when it is not known.
	Region string
	// Participant is nil for one that is not registered.
	Participant *Participant
}

// ErrNowhere: a branch names a participant that is not registered, or one without an endpoint in its account's home.
var ErrNowhere = errors.New("the branch's participant has no endpoint")

// ErrUnregistered is the ErrNowhere of a participant that is not registered.
var ErrUnregistered = fmt.Errorf("%w", ErrNowhere)

// Resolve says where a branch call goes. account is what the branch names, "" for nothing: then the URL's query (account),
// then the payload's field that the participant is registered with, and else the transaction's own slot stands for it.
func (t *Table) Resolve(u, account string, payload []byte, txSlot int, owners *slot.Map) (Target, error) {
	return t.ResolveWith(u, account, payload, txSlot, owners, func(_ *Participant, n int) string { return owners[n].Region })
}

// ResolveWith is Resolve with a function that chooses the region for a registered participant's accounts in slot n.
func (t *Table) ResolveWith(u, account string, payload []byte, txSlot int, owners *slot.Map, region func(p *Participant, n int) string) (Target, error) {
	p, rest := t.Split(u)
	if p == nil && strings.HasPrefix(u, Scheme) {
		return Target{}, fmt.Errorf("%w: %s: no participant of that name; next: lockstep participant list", ErrUnregistered, u)
	}
	out := Target{URL: u, Slot: accountSlot(p, rest, account, payload, txSlot), Participant: p}
	o := owners[out.Slot]
	out.Epoch, out.Region = o.Epoch, o.Region
	if p == nil {
		return out, nil
	}
	out.Region = region(p, out.Slot)
	e, ok := p.Endpoints[out.Region]
	if !ok {
		if b, _ := t.baseOf(u); strings.HasPrefix(u, Scheme) || b != nil && b.former { // nobody is there any more
			return Target{}, fmt.Errorf("%w: %s has none in region %q; next: lockstep participant set %s --endpoint %s=URL", ErrNowhere, p.Name, out.Region, p.Name, out.Region)
		}
		return out, nil
	}
	out.URL = baseOf(e) + rest
	return out, nil
}

// AccountSlot is the slot of the account that a branch works on, as Resolve finds it, whatever its home.
func (t *Table) AccountSlot(u, account string, payload []byte, txSlot int) int {
	p, rest := t.Split(u)
	return accountSlot(p, rest, account, payload, txSlot)
}

// Account returns the account that a branch works on, as Resolve finds it, or "".
func (t *Table) Account(u, account string, payload []byte) string {
	p, rest := t.Split(u)
	return accountOf(p, rest, account, payload)
}

func accountOf(p *Participant, rest, account string, payload []byte) string {
	if account == "" {
		account = inQuery(rest)
	}
	if account == "" && p != nil && p.AccountField != "" {
		account = inPayload(payload, p.AccountField)
	}
	return account
}

func accountSlot(p *Participant, rest, account string, payload []byte, txSlot int) int {
	if account = accountOf(p, rest, account, payload); account == "" {
		return txSlot
	}
	return slot.Of(account)
}

func inQuery(rest string) string {
	_, query, ok := strings.Cut(rest, "?")
	if !ok || !strings.Contains(query, "account=") {
		return ""
	}
	q, err := url.ParseQuery(query)
	if err != nil {
		return ""
	}
	return q.Get("account")
}

// inPayload reads a text from a JSON object; a dot goes down one level.
func inPayload(payload []byte, field string) string {
	head, tail, down := strings.Cut(field, ".")
	var obj map[string]json.RawMessage
	if json.Unmarshal(payload, &obj) != nil || obj[head] == nil {
		return ""
	}
	if down {
		return inPayload(obj[head], tail)
	}
	var s string
	if json.Unmarshal(obj[head], &s) != nil {
		return ""
	}
	return s
}
