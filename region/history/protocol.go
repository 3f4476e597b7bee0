// Package history is the protocol that keeps a participant's history out of handovers, and compacts it.
//
// Package participants/replicated serves it. Coordinators and the CLI relay its messages between regions.
// It is importable because all three share it; a participant's author does not need it.
// docs/adr/0013-history-stays-behind.md has the design.
package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
)

// Path takes every request, as a POST whose parameter "do" names the action.
const Path = "/lockstep/history"

// The actions, with their requests and answers. All are safe to repeat.
const (
	DoEnable  = "enable"  // Enabling, or nothing; Progress
	DoCompact = "compact" // Compaction; Progress
	DoCursors = "cursors" // Selection; a Cursor for each slot that is a replica there, or for all during a recovery
	DoRead    = "read"    // Read; Page
	DoWrite   = "write"   // Write; the slots whose digests differ
	DoBuckets = "buckets" // Selection of one slot; Bucket by number
	DoTerms   = "terms"   // Selection of one slot and its buckets; each account's term of the digest
	DoExport  = "export"  // Selection of accounts; their records
	DoImport  = "import"  // Import; Difference by account

	DoReleased = "released" // Selection; the last Release of each slot, if it is live
	DoAdopt    = "adopt"    // a list of Release, with the epochs of the adoption; nothing. All slots are adopted, or none.

	DoReadAccount  = "read-account"  // AccountPage without content; the next AccountPage
	DoWriteAccount = "write-account" // AccountPage; nothing
	DoRestoreHolds = "restore-holds" // AccountRelease; nothing
	DoUnblock      = "unblock"       // AccountProof; a Difference, which is empty after success

	DoReadOutcomes  = "read-outcomes"  // Outcomes without branches; the next Outcomes
	DoWriteOutcomes = "write-outcomes" // Outcomes; nothing
	DoRestore       = "restore"        // Restoration; Difference by account

	DoListRows  = "list-rows"  // RowCursor; RowList
	DoRowStates = "row-states" // RowQuery; RowStates
	DoReadRows  = "read-rows"  // RowQuery; Rows
	DoWriteRows = "write-rows" // Rows; why the database has rejected some, or ""
)

// ErrRefused means that the slots cannot move until an operator has acted.
var ErrRefused = errors.New("the replica cannot take over")

// AdoptionRefused starts the cause of a block that an adoption has stored.
const AdoptionRefused = "its adoption was refused: "

// IsAdoptionBlock decodes the kind of a stored block. The row has no column for it, so every release starts the cause with a marker.
func IsAdoptionBlock(cause string) bool { return strings.HasPrefix(cause, AdoptionRefused) }

// HomeWasBlocked is the cause of a replica's block that only mirrors its home's. It says nothing against the replica's rows.
const HomeWasBlocked = AdoptionRefused + "its home had blocked it when a region rejoined"

// DamagedAtRejoin starts the cause of a block that stops every try and read, because the account may lack any change.
const DamagedAtRejoin = AdoptionRefused + "it was damaged when its region rejoined: "

// IsDamageBlock is IsAdoptionBlock for that marker.
func IsDamageBlock(cause string) bool { return strings.HasPrefix(cause, DamagedAtRejoin) }

// Selection names what a request is about.
type Selection struct {
	// Source is the region that the branches come from.
	Source   string   `json:"source,omitempty"`
	Slots    []int    `json:"slots,omitempty"`
	Buckets  []int    `json:"buckets,omitempty"`
	Accounts []string `json:"accounts,omitempty"`
}

// Cursor is a position in a source's barrier table. The target has every cancelled branch of its slot up to there.
type Cursor struct {
	Row int64 `json:"row"`
	// Anchor identifies that row's content. It exposes a source that was restored or replaced.
	Anchor string `json:"anchor"`
}

// Read asks for the branches that ended after the earliest of some cursors.
type Read struct {
	Slots []int    `json:"slots"`
	After []Cursor `json:"after"`
	// Window limits postings to those of the newest barrier rows, and as many that have none. Replication has normally delivered the others.
	Window int64 `json:"window"`
	// Rewind includes the whole window, even if the cursors are within it.
	Rewind bool `json:"rewind,omitempty"`
	// Accounts asks for their records in the last page.
	Accounts []string `json:"accounts,omitempty"`
	// Releasable makes the read fail if a blocked account would stop the slots' release.
	Releasable bool `json:"releasable,omitempty"`
}

// AccountPage has some postings of one account, newest first. The first page also has its record.
type AccountPage struct {
	Account string `json:"account"`
	// Next is the position of the following page. The last page has none, and neither has the request for the first.
	Next    json.RawMessage `json:"next,omitempty"`
	Content json.RawMessage `json:"content,omitempty"`
}

// AccountRelease names an account in a release, which has the epoch of its adoption.
type AccountRelease struct {
	Account string  `json:"account"`
	Release Release `json:"release"`
}

// AccountProof has a first page of the target, and one that the source has read later.
type AccountProof struct {
	Earlier AccountPage `json:"earlier"`
	Source  AccountPage `json:"source"`
}

// Page has the branches of the barrier rows after From, up to at least Through.
type Page struct {
	From    int64  `json:"from"`
	Through Cursor `json:"through"`
	// Last means that no row follows. Content then also has the slots' digests.
	Last    bool            `json:"last"`
	Content json.RawMessage `json:"content"`
	// Folded means that one of Read.Accounts has compacted postings.
	Folded bool `json:"folded,omitempty"`
	// Closed means that one of them is closed.
	Closed bool `json:"closed,omitempty"`
	// Outcomes is Outcomes.Branches for those of the page's postings that are compacted. It is not sent to the target with the page.
	// It is nil only from an older release.
	Outcomes map[string]string `json:"outcomes,omitzero"`
}

// Outcomes is a page of the outcomes of compacted transactions. After is the last id of the page.
type Outcomes struct {
	After    string            `json:"after"`
	Branches map[string]string `json:"branches,omitempty"`
	// The target keeps Source until a request has IsComplete. A request without Branches and IsComplete only asks for it.
	Source     SourceMark `json:"source,omitempty"`
	IsComplete bool       `json:"is_complete,omitempty"`
}

// SourceMark identifies the region whose outcomes a database has taken, while it may still lack their states. 0 means none.
type SourceMark uint32

// MarkOf returns a region's mark.
func MarkOf(region string) SourceMark { return SourceMark(max(crc32.ChecksumIEEE([]byte(region)), 1)) }

// Restoration delivers the records of a last page that was written, to a database that is being recovered.
type Restoration struct {
	Page Page `json:"page"`
	// Block blocks the accounts that still lack postings.
	Block bool `json:"block,omitempty"`
}

// Write delivers a page to the target.
type Write struct {
	Source string `json:"source"`
	Slots  []int  `json:"slots"`
	Page   Page   `json:"page"`
	// Rehearse writes only the cancels. It compares the digests as they will be once replication has delivered the postings.
	Rehearse bool `json:"rehearse,omitempty"`
	// Compared lets a released slot be adopted although its digests differ: each account that differs has been blocked.
	Compared bool `json:"compared,omitempty"`
}

// Release is what a participant has stored when it gave up a slot.
type Release struct {
	Slot     int             `json:"slot"`
	Epoch    int64           `json:"epoch"`
	Snapshot json.RawMessage `json:"snapshot,omitempty"` // An adoption without one can only raise the epoch of a home.
}

// Bucket summarizes a share of a slot's accounts.
type Bucket struct {
	Accounts int   `json:"accounts"`
	Digest   int64 `json:"digest"`
}

// Import delivers exported records. The target takes the state of each account that has the same postings.
type Import struct {
	Slot    int             `json:"slot"`
	Records json.RawMessage `json:"records"`
	// Block blocks the other accounts.
	Block bool `json:"block,omitempty"`
}

// Difference says why an account was not imported.
type Difference struct {
	Cause string `json:"cause"`
	// Ahead means that the target has more postings, which is normal while the source still serves.
	Ahead bool `json:"ahead,omitempty"`
}

// Enabling asks to keep digests, and to mark the database so that older releases refuse it.
type Enabling struct {
	// ReplaceRows also switches to format 4, in which a posted branch has no barrier rows.
	ReplaceRows bool `json:"replace_rows,omitempty"`
}

// Compaction asks to compact what ended before a time, in Unix milliseconds.
type Compaction struct {
	BeforeMillis int64 `json:"before_ms"`
	// ReplaceRows repeats Enabling.ReplaceRows, for a database that was restored from before the switch.
	ReplaceRows bool `json:"replace_rows,omitempty"`
}

// Progress reports a bounded piece of work. If More is set, the request should be repeated.
type Progress struct {
	Entries     int  `json:"entries,omitempty"`
	BarrierRows int  `json:"barrier_rows,omitempty"`
	More        bool `json:"more,omitempty"`
	// HasTables, in the answer to DoEnable, means that the participant has history tables; see Tables.
	HasTables bool `json:"has_tables,omitempty"`
}

// Endpoint posts to one database of a participant in one region.
type Endpoint func(ctx context.Context, path string, body []byte) ([]byte, error)

// MayTakeLong reports whether the request with a path may read all accounts or holds of a slot, or all postings of an account. The others do a bounded amount of work.
func MayTakeLong(path string) bool {
	return slices.Contains([]string{DoEnable, DoCompact, DoBuckets, DoTerms, DoAdopt, DoRestore, DoReadAccount, DoWriteAccount, DoUnblock}, strings.TrimPrefix(path, Path+"?do="))
}

// Ask sends one request.
func Ask[Answer any](ctx context.Context, at Endpoint, action string, request any) (answer Answer, err error) {
	body, err := json.Marshal(request)
	if err == nil {
		body, err = at(ctx, Path+"?do="+action, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &answer)
	}
	if err != nil {
		return answer, fmt.Errorf("%s %s: %w", Path, action, err)
	}
	return answer, nil
}
