package findings

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// AccountRepair is the evidence of a finding and the request to /lockstep/mend.
type AccountRepair struct {
	Do      string `json:"do"`
	Account string `json:"account"`
	// Transfer limits the repair to one transfer of a ledger.
	Transfer string `json:"transfer,omitempty"`
	// From is the region to import from. Source is its export, which is fetched at the time of the repair.
	From   string          `json:"from,omitempty"`
	Source json.RawMessage `json:"source,omitempty"`
}

// Unapplied is the evidence of effects that were not applied: when their transaction finished, unix ms.
type Unapplied struct {
	At int64 `json:"at"`
}

// Resume is the evidence of a slot that does not go on.
type Resume struct {
	Origin string `json:"origin"`
	Slot   int    `json:"slot"`
	Gid    string `json:"gid"` // of the transaction that has not come
}

// Undriven is the evidence of a transaction that nobody drives.
type Undriven struct {
	Undriven string `json:"undriven"` // how it was decided: commit or abort
}

// OfUndriven says whether a finding is of such a transaction.
func OfUndriven(f *Finding) bool {
	var u Undriven
	return json.Unmarshal(f.Evidence, &u) == nil && u.Undriven != ""
}

// OpenHold is a hold that nobody has ended, as a participant tells it.
type OpenHold struct {
	ID     string `json:"id"`
	Gid    string `json:"gid"`
	Branch string `json:"branch"`
	protocol.Effect
	Since int64 `json:"since"`
	Tried bool  `json:"tried"`
	// Posted: it is not open any more, and Since is when it was posted.
	Posted bool `json:"posted,omitempty"`
	// Decided is how its transaction was decided, commit or abort, where nobody ends it as decided; "" where that is not known.
	Decided string `json:"decided,omitempty"`
}

// Finding is one of a hold, with the hold as its evidence.
func (h *OpenHold) Finding(class Class, region, participant string) *Finding {
	f := &Finding{Class: class, Region: region, Gid: h.Gid, Branch: h.Branch, Participant: participant, Account: h.Account, Slot: slot.Of(h.Gid)}
	if class == PhantomHold || h.Decided == "" {
		SetDifferences(f, rowdiff.Of("the branch's record in the journal", rowdiff.Missing, "one that "+h.String()))
	} else {
		SetDifferences(f, rowdiff.Of("entry.state", "pending", map[string]string{"commit": "posted", "abort": "voided"}[h.Decided]))
	}
	f.Evidence, _ = json.Marshal(h) // texts and numbers
	return f
}

// WasPosted says whether a finding is of a hold that was posted.
func WasPosted(f *Finding) bool {
	var h OpenHold
	return json.Unmarshal(f.Evidence, &h) == nil && h.Posted
}

// Restore is the evidence of a branch whose barrier and books disagree: what to ask of the participant.
type Restore struct {
	Gid     string `json:"gid"`
	Branch  string `json:"branch"`
	Op      string `json:"op"`
	What    string `json:"what"`
	Path    string `json:"path"`
	Payload []byte `json:"payload,omitempty"`
}

// Mend is the evidence of a branch whose rows are wrong: what the participant's books are asked to do.
type Mend struct {
	Do     string            `json:"do"`
	Gid    string            `json:"gid"`
	Branch string            `json:"branch"`
	ID     string            `json:"id,omitempty"`
	Want   []protocol.Effect `json:"want,omitempty"`
	// Path and Payload are the record's, for ReplacePlan.
	Path    string `json:"path,omitempty"`
	Payload []byte `json:"payload,omitempty"`
}

// Propose makes evidence and what would be done with it.
func Propose(f *Finding, repair string, evidence any) {
	raw, err := json.Marshal(evidence)
	if err == nil {
		f.Repair, f.Evidence = repair, raw
	}
}

const unprovenText = "; no chain proves the record that says so"

// MarkUnproven leaves a call, or an effect, that was lost to a person where no chain proves the record that says so: money would move by what anybody may
// have written into the journal, and a copy has nothing else to hold it against.
func MarkUnproven(f *Finding) {
	if f.Class != LostConfirm && f.Class != LostCancel && f.Class != NeverTried && f.lostEffect() == "" && !f.replacesPlan() {
		return
	}
	f.Unproven = true
	if f.Text += unprovenText; f.Facts != "" {
		f.Facts += unprovenText
	}
	if f.Repair != "" && f.Class != EffectMissing && !f.replacesPlan() {
		f.Evidence, _ = json.Marshal(map[string]json.RawMessage{"resend": f.Evidence}) // it was just made
	}
	f.Repair = ""
}

// lostEffect is the operation that a finding would have done again from the record's payload; "" where there is none. Rows that are set
// right are not that: the try's digest proves them.
func (f *Finding) lostEffect() string {
	var e Restore
	if f.Class != EffectMissing || json.Unmarshal(f.Evidence, &e) != nil {
		return ""
	}
	return e.Op
}

// ReplacePlan is the mend that gives a replica the plan in a transaction's record.
const ReplacePlan = "plan"

// replacesPlan reports whether a finding's repair is ReplacePlan.
func (f *Finding) replacesPlan() bool {
	var m Mend
	return json.Unmarshal(f.Evidence, &m) == nil && m.Do == ReplacePlan
}

// Resend is the evidence of a lost call: what to call.
type Resend struct {
	Path        string `json:"path"` // behind the participant's base, ending in /confirm
	Payload     []byte `json:"payload,omitempty"`
	AccountSlot int    `json:"account_slot"`
	Commit      bool   `json:"commit"`
}

func DecisionName(commit bool) string {
	if commit {
		return "commit"
	}
	return "abort"
}

// IsMend says whether a finding's evidence is about rows of the books.
func IsMend(evidence json.RawMessage) bool {
	var m Mend
	return json.Unmarshal(evidence, &m) == nil && m.Do != ""
}

// Together are the records that a region is to have back in one slot.
type Together struct {
	Rows [][]byte
	Sent bool
}

// OfRecord says whether a finding's repair puts a record back.
func OfRecord(f *Finding) bool {
	switch f.Class {
	case EventMissing, TxMissing, Overwritten, StatusFlipped, RecordAltered:
		return f.Repair != "" && f.Rest == "" && !OfHold(f) && !OfUndriven(f)
	}
	return false
}

// RestoresRecord reports whether the finding's repair puts a record back into a journal.
func (f *Finding) RestoresRecord() bool { return OfRecord(f) }

// Settlement is the evidence of a finding of class SettlementMissing.
type Settlement struct {
	Committed []byte `json:"committed"`
}

// BlockKind says what has blocked an account. The values are stored.
type BlockKind string

// The kinds of blocks.
const (
	AdoptionBlock BlockKind = "adoption"
	OtherBlock    BlockKind = "other"
)

// MarkEqualButBlocked describes an account whose only fault is a block. cause is from the participant's row of that block.
func MarkEqualButBlocked(f *Finding, cause string) {
	f.Text = equalButBlocked(f, cause)
	f.BlockedBy = OtherBlock
	if history.IsAdoptionBlock(cause) {
		f.BlockedBy = AdoptionBlock
	}
}

func equalButBlocked(f *Finding, cause string) string {
	return fmt.Sprintf("account %s is equal in all regions now, but still blocked in %s: %s", f.Account, f.Region, cause)
}

// blockKind also decodes a finding that an older release has stored.
func (f *Finding) blockKind() BlockKind {
	if f.BlockedBy == "" && strings.HasPrefix(f.Text, equalButBlocked(f, history.AdoptionRefused)) {
		return AdoptionBlock
	}
	return f.BlockedBy
}

// CompletesAdoption reports whether the repair lifts an adoption's block from an account that is equal in all compared regions.
// It frees no reserved money: a ledger's skipped holds are restored first, and those of a replicated account keep their own blocks.
func (f *Finding) CompletesAdoption() bool {
	var order AccountRepair
	return f.blockKind() == AdoptionBlock && json.Unmarshal(f.Evidence, &order) == nil && order.Do == "unblock"
}

// OfHold says whether a finding is of a hold, and not of a record.
func OfHold(f *Finding) bool {
	var h OpenHold
	return json.Unmarshal(f.Evidence, &h) == nil && h.ID != "" && h.Since != 0
}

// Decided is how the transaction of a finding's hold was decided, where a person may end it so; "" elsewhere.
func Decided(f *Finding) string {
	var h OpenHold
	if json.Unmarshal(f.Evidence, &h) != nil || h.ID == "" {
		return ""
	}
	return map[string]string{DecisionName(true): Confirm, DecisionName(false): Cancel}[h.Decided]
}

// Removal is the evidence of a posting that only a replica has. It is also the request to that replica.
type Removal struct {
	Do      string `json:"do"`
	Region  string `json:"region"`
	Gid     string `json:"gid"`
	Branch  string `json:"branch"`
	Account string `json:"account"`
}

// ImportsFrom returns the region from which a finding's repair would take the account's record, or "".
func ImportsFrom(f *Finding) string {
	var order AccountRepair
	if f.Class != AmountAltered || json.Unmarshal(f.Evidence, &order) != nil || order.Do != "import" {
		return ""
	}
	return order.From
}
