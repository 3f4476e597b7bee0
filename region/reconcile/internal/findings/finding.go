// Package findings defines findings and their evidence, stores them in the arbiter and limits their number.
package findings

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
)

// Class of a drift, by the names of the chaos suite.
type Class string

const (
	// LostConfirm (D01): the decision is commit, and a branch has no effect.
	LostConfirm Class = "D01"
	// LostCancel (D02): the decision is abort, and a branch still holds.
	LostCancel Class = "D02"
	// ConfirmTwice (D03): what a confirm does is in the books twice.
	ConfirmTwice Class = "D03"
	// CancelTwice (D04): what was held was let go twice.
	CancelTwice Class = "D04"
	// BothApplied (D05): a branch has a confirm and a cancel.
	BothApplied Class = "D05"
	// AmountAltered (D06): an account is not what its entries say, or its entries are not what its transfers say.
	AmountAltered Class = "D06"
	// LegAltered (D07): a branch's transfer or entries have another amount than its payload.
	LegAltered Class = "D07"
	// WrongAccount (D08): a branch's transfer or entries are of another account than its payload's.
	WrongAccount Class = "D08"
	// PhantomEntry (D09): entries of no transfer.
	PhantomEntry Class = "D09"
	// PhantomHold (D10): a hold of a transaction that nobody knows, and no barrier has its try; or of a branch that its transaction does not have.
	PhantomHold Class = "D10"
	// RowMissing (D11): the effect is there, and the barrier does not know of it.
	RowMissing Class = "D11"
	// EffectMissing (D12): the barrier knows of an effect that is not there.
	EffectMissing Class = "D12"
	// NeverTried (D13): the decision is commit, and the branch's home has never heard of it.
	NeverTried Class = "D13"
	// TxMissing (D14): the region whose transaction it is has no record of it.
	TxMissing Class = "D14"
	// StatusFlipped (D15): a record's decision is not what its chain or the barriers say.
	StatusFlipped Class = "D15"
	// EventMissing (D16): a journal has passed an event of another region and does not have its record.
	EventMissing Class = "D16"
	// AppliedTwice (D17): an effect was applied to a copy twice.
	AppliedTwice Class = "D17"
	// Overwritten (D18): a record holds an older event than the one that it had.
	Overwritten Class = "D18"
	// Stale (D19): a region does not go on with what another has published long ago.
	Stale Class = "D19"
	// RecordAltered (D20): two journals have different bodies under one number.
	RecordAltered Class = "D20"
	// SetBack (D21): a region's books, or its journal, were set back to what they were: all of a time is missing.
	SetBack Class = "D21"
	// Unpublished (D22): an event is noted as published, and the topic does not have it.
	Unpublished Class = "D22"
	// Compensating (D23): accounts of one book are altered so that the total is as before.
	Compensating Class = "D23"
	// UnitSwapped (D24): a branch's amount is in another unit or currency than its payload's.
	UnitSwapped Class = "D24"
	// ChainsDiffer: two journals have different chains at one number.
	ChainsDiffer Class = "CHAIN"
	// SettlementMissing means that a journal reports an abort that a settlement has overruled in another region.
	SettlementMissing Class = "SETTLEMENT"
	// NotCompared means that some transactions can never be compared. Only an operator closes it.
	NotCompared Class = "UNVERIFIED"
	// Unreplicated means that a region lacks a posting that another one has, and that no record names at that participant.
	Unreplicated Class = "UNREPLICATED"
	// Invariant: a participant's own invariant is violated. Account has the invariant's name.
	Invariant Class = "INVARIANT"
)

// Status of a finding.
type Status string

const (
	Open        Status = "open"
	Repaired    Status = "repaired"
	Quarantined Status = "quarantined"
	// Accepted: a person has decided that it stays as it is.
	Accepted Status = "accepted"
)

// Finding is one drift: two records of a fact that disagree.
type Finding struct {
	ID          string `json:"id"`
	Class       Class  `json:"class"`
	Region      string `json:"region"` // where the wrong one is believed to be
	Gid         string `json:"gid,omitempty"`
	Branch      string `json:"branch,omitempty"`
	Participant string `json:"participant,omitempty"`
	Account     string `json:"account,omitempty"`
	Slot        int    `json:"slot"`
	// Text says what disagrees; Repair what would be done, "" where a person must decide.
	Text   string `json:"text"`
	Repair string `json:"repair,omitempty"`
	// Facts are what disagrees without what goes on changing, as an account's sums do; "" where Text has nothing of that. A decision holds
	// while they are the same.
	Facts string `json:"facts,omitempty"`
	// Evidence is what the repair is derived from.
	Evidence json.RawMessage `json:"evidence,omitempty"`
	// Comparison shows the records that disagree. Some classes have only one record.
	Comparison *Comparison `json:"comparison,omitempty"`
	// Differences names the wrong fields, with both values. Only a finding that stands for others, or an older release's, has none.
	Differences []rowdiff.Difference `json:"differences,omitempty"`
	Status      Status               `json:"status"`
	// FoundMillis and RepairedMillis are unix.
	FoundMillis    int64  `json:"found"`
	RepairedMillis int64  `json:"repaired,omitempty"`
	Outcome        string `json:"outcome,omitempty"` // of the repair
	// Refused is how often the repair was refused on these facts: the second time it waits for a person.
	Refused int `json:"refused,omitempty"`
	// Failed is how often it has failed on them otherwise.
	Failed int `json:"failed,omitempty"`
	// Unproven: no chain proves the record that says what was lost; a person decides it by itself.
	Unproven bool `json:"unproven,omitempty"`
	// BlockedBy is set if the account is equal in all regions but still blocked. An older release's finding lacks it.
	BlockedBy BlockKind `json:"blocked_by,omitempty"`
	// HistoryTable names the sidecar's table whose rows are missing. No balance depends on it, so the finding stops nothing.
	HistoryTable string `json:"history_table,omitempty"`
	// Decision is a person's, of a finding that was quarantined.
	Decision *Decision `json:"decision,omitempty"`
	// Rest: it stands for findings of its class at its participant that are not listed, for there are too many: open, for those that have
	// a repair, or quarantined. Of is when their transactions finished; empty where they have no time.
	Rest Status        `json:"rest,omitempty"`
	Of   messages.Span `json:"of,omitzero"`

	rev int64
	// Scan is for Lockstep's own use, and is not stored.
	Scan ScanNotes `json:"-"`
}

// ScanNotes is what one run knows about a finding.
type ScanNotes struct {
	// At is when its transaction finished, in Unix milliseconds, or 0.
	At int64
	// Absent means that the participant has no trace of the branch.
	Absent bool
	// Shifts has the excess debits and credits of the branch's entries, by account.
	Shifts map[string][2]int64
	// Beside has the records that may have to be restored with this one.
	Beside *Together
}

// Stands says whether a finding waits for a repair or for a person.
func (f *Finding) Stands() bool { return f.Status == Open || f.Status == Quarantined }

// Identify gives a finding the id of its fact: the same drift found again is the same finding.
func Identify(f *Finding) {
	if f.Rest != "" && f.ID != "" {
		return // its time grows
	}
	var key []byte
	for _, s := range []string{string(f.Class), f.Region, f.Gid, f.Branch, f.Participant, f.Account, fmt.Sprint(f.Slot)} {
		key = fmt.Appendf(key, "%d:%s", len(s), s)
	}
	if f.Rest != "" {
		key = fmt.Appendf(key, "%s %d%s", f.Rest, f.Of.From, f.Facts)
	}
	sum := sha256.Sum256(key)
	f.ID = hex.EncodeToString(sum[:6])
}

// FactsOf are what a decision was of: the text, where that says nothing that other payments change.
func FactsOf(f *Finding) string { return cmp.Or(f.Facts, f.Text) }

// IsLostTransaction reports whether the finding is a participant's posting or hold whose transaction no region knows.
func (f *Finding) IsLostTransaction() bool {
	return f.Class == TxMissing && f.Participant != "" && f.Repair == ""
}

// Comparison holds the two records of a finding, for display. Neither contains a payload.
type Comparison struct {
	// Actual is the record in the finding's region. It is null if that record is missing.
	Actual   json.RawMessage `json:"actual"`
	Expected json.RawMessage `json:"expected"`
	// Source says where Expected comes from.
	Source string `json:"source"`
}

// SetDifferences replaces the finding's differences.
func SetDifferences(f *Finding, found ...rowdiff.Difference) {
	f.Differences = slices.Clone(found[:min(len(found), rowdiff.MaxListed)])
}

// Describe returns the finding's text with its differences.
func (f *Finding) Describe() string {
	if len(f.Differences) == 0 {
		return f.Text
	}
	return f.Text + " [" + rowdiff.Join(f.Differences) + "]"
}

// SetComparison sets the finding's comparison, and its differences from that. A record that cannot be encoded is shown as the error.
func SetComparison(f *Finding, name string, actual, expected any, source string) {
	encode := func(record any) json.RawMessage {
		raw, err := json.Marshal(record)
		if err != nil {
			return strconv.AppendQuote(nil, err.Error())
		}
		return raw
	}
	f.Comparison = &Comparison{encode(actual), encode(expected), source}
	SetDifferences(f, rowdiff.JSON(name, string(f.Comparison.Actual), string(f.Comparison.Expected))...)
}

// MakesUnusable reports whether a finding means that its account's balance in its region may be wrong, with no source there to tell.
func (f *Finding) MakesUnusable() bool {
	lacksPosting := f.Class == LostConfirm || f.Class == EffectMissing || f.Class == Unreplicated
	hasWrongRecord := f.Class == AmountAltered && f.Gid == "" && (f.Repair == "" || ImportsFrom(f) != "")
	return f.Stands() && f.Participant != "" && f.Account != "" && (lacksPosting || hasWrongRecord)
}
