// Package messages has the requests, answers and limits that the parts of drift detection share.
package messages

import (
	"encoding/binary"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
)

// RowAnswer is a row as it is stored, with what is known of it here.
type RowAnswer struct {
	Row *engine.Row `json:"row,omitempty"`
	// Sound: its events continue the chains of this journal.
	Sound bool `json:"sound"`
	// Trimmed: its bodies are gone, as it is old.
	Trimmed bool `json:"trimmed,omitempty"`
	// Settlement is the encoded committed record that overrules the row's abort, if there is one.
	Settlement *[]byte `json:"settlement,omitempty"` // A pointer keeps the type comparable.
}

// Finished is one finished transaction as tier 3 needs it.
type Finished struct {
	Gid     string `json:"gid"`
	Slot    int    `json:"slot"`
	Commit  bool   `json:"commit"`
	Applied bool   `json:"applied"` // its effects were applied to this region's copies
	At      int64  `json:"at"`      // of the finish, unix ms
	// SlowSince is when it began, if it may have finished more than FinishTime after a posting's second. Otherwise it is 0.
	SlowSince int64 `json:"slow_since,omitempty"`
	// Origin and Seq of the finish.
	Origin   int              `json:"origin"`
	Seq      uint64           `json:"seq"`
	Branches []FinishedBranch `json:"branches"`
}

// FinishedBranch is a branch that was confirmed or cancelled.
type FinishedBranch struct {
	ID      string `json:"id"`
	URL     string `json:"url"` // of the confirm
	Account string `json:"account,omitempty"`
	Payload []byte `json:"payload,omitempty"`
	// TryFailed means that the coordinator made the try, and that it never succeeded.
	TryFailed bool `json:"try_failed,omitempty"`
}

// HeadAnswer is how far a chain is here. Chain is the first eight bytes of the event's: enough to tell two apart, for both
// stand at the same number.
type HeadAnswer struct {
	Origin int
	Slot   int
	Seq    uint64
	Chain  uint64
}

// HeadBytes of a head on the wire.
const HeadBytes = 19

func EncodeHeads(list []HeadAnswer) []byte {
	out := make([]byte, 0, len(list)*HeadBytes)
	for _, h := range list {
		out = append(out, byte(h.Origin))
		out = binary.BigEndian.AppendUint16(out, uint16(h.Slot))
		out = binary.BigEndian.AppendUint64(out, h.Seq)
		out = binary.BigEndian.AppendUint64(out, h.Chain)
	}
	return out
}

func DecodeHeads(b []byte) []HeadAnswer {
	out := make([]HeadAnswer, 0, len(b)/HeadBytes)
	for ; len(b) >= HeadBytes; b = b[HeadBytes:] {
		out = append(out, HeadAnswer{Origin: int(b[0]), Slot: int(binary.BigEndian.Uint16(b[1:])), Seq: binary.BigEndian.Uint64(b[3:]), Chain: binary.BigEndian.Uint64(b[11:])})
	}
	return out
}

// KnownMax bounds the gids of one question.
const KnownMax = 5000

// What a region knows of a transaction: the higher says more.
const (
	KnownDecided    = "decided"    // its journal has the decision alone
	KnownUnreadable = "unreadable" // its store has a record that cannot be read: nobody drives it
	KnownFinished   = "finished"   // its journal has the end
	KnownOpen       = "open"       // its store has it under way
)

var KnownRanks = []string{"", KnownDecided, KnownUnreadable, KnownFinished, KnownOpen}

// FinishedAnswer is one page of finished transactions. Next is where the next one begins, 0 where this is the last; those
// of its first millisecond may come again.
type FinishedAnswer struct {
	List []Finished `json:"list"`
	Next int64      `json:"next"`
	// Unreadable has the page's rows of any mode that cannot be decoded. Older releases omit it.
	Unreadable []UnreadableRow `json:"unreadable,omitempty"`
	// Settled has every gid whose abort is overruled, if the request asks for them. It is nil in an older release's answer.
	Settled []string `json:"settled,omitzero"`
}

func BranchesOf(tx *record.Tx) (out []FinishedBranch) {
	for i := range tx.State.Branches {
		if b := &tx.State.Branches[i]; !b.Message && b.Confirm != "" {
			out = append(out, FinishedBranch{ID: string(b.ID), URL: b.Confirm, Account: b.Account, Payload: b.Payload,
				TryFailed: !tx.State.Phase.Commit() && b.Try != "" && b.One.Status != txn.OpDone})
		}
	}
	return out
}

// UnreadableRow is a journal row that cannot be decoded.
type UnreadableRow struct {
	Gid   string `json:"gid"`
	At    int64  `json:"at"`
	Cause string `json:"cause"`
}

// DecidedQuestion asks for the transactions of slots that were decided before a time (unix ms), have not ended, and are not driven.
type DecidedQuestion struct {
	Slots  []int `json:"slots"`
	Before int64 `json:"before"`
}

// Unsent are events of one own slot that are noted as published and that the topic lacks.
type Unsent struct {
	Slot  int      `json:"slot"`
	Noted uint64   `json:"noted"` // the number up to which they are said to be published
	Seqs  []uint64 `json:"seqs"`
	Gid   string   `json:"gid"`   // of the first of them
	Since int64    `json:"since"` // unix ms: from when on the topic was read
}

// OutboxAnswer is what a region says of its outbox. Checked events were looked for.
type OutboxAnswer struct {
	Checked int      `json:"checked"`
	Unsent  []Unsent `json:"unsent"`
	// Unread says why an optional topic could not be read. Nothing was checked then.
	Unread string `json:"unread,omitempty"`
}

// ChainEnd is the number of an own event that another region has.
type ChainEnd struct {
	Slot int    `json:"slot"`
	Seq  uint64 `json:"seq"`
}

type ChainEnds []ChainEnd

// SinceQuestion asks what came past heads and finished before a time (unix ms); without heads, where the chains are.
type SinceQuestion struct {
	Heads  *journal.Heads `json:"heads,omitempty"`
	Before int64          `json:"before"`
}

// SinceAnswer is what came. More: the heads are not yet at the end.
type SinceAnswer struct {
	Heads *journal.Heads `json:"heads,omitempty"`
	More  bool           `json:"more,omitempty"`
	Late  []Span         `json:"late,omitempty"`
	// Whole is from when on (unix ms) finished transactions have their bodies; 0: all have.
	Whole int64 `json:"whole,omitempty"`
	// Awaiting is the time from which the journal keeps the bodies until they are verified, or 0 if it does not wait for that.
	Awaiting int64 `json:"awaiting,omitempty"`
}

// WholeMargin: what is about to be trimmed is not begun with.
const WholeMargin = time.Minute

// FinishTime is how long after a posting its transaction has usually finished. Slower transactions are remembered.
const FinishTime = 5 * time.Second

// LongestWaitForScan bounds a journal's growth if the watch does not advance.
const LongestWaitForScan = time.Hour
