// Package witness keeps a coordinator from serving on stores that are empty, foreign, copied or older than what its region
// has acknowledged. Such stores would number events a second time and fork the region's history.
//
// The arbiter is the main witness. It has the latest turn of each etcd cluster, and coordinators advance that turn when they
// start and while they commit. A restored or copied etcd has an earlier turn. The region's running coordinators and the other
// regions' journals are witnesses too; they cover the time in which the arbiter could not be updated.
// See docs/adr/0015-store-witnesses.md.
package witness

import (
	"crypto/sha256"
	"fmt"
)

// turn identifies the state of an etcd cluster at one moment.
type turn struct {
	// Store is the same in all turns of one etcd and of its copies.
	Store string `json:"store"`
	// Number rises with each turn of a region's cluster, also when another etcd replaces it.
	Number int64 `json:"number"`
	// Token is random, so that two copies cannot both take the same turn.
	Token string `json:"token"`
}

// local is the record in the region's etcd. The arbiter has Current or Next, unless one of the two stores was replaced.
type local struct {
	Version int `json:"version"`
	// Current is a turn that the arbiter has accepted. Next is on its way there.
	Current turn `json:"current,omitzero"`
	Next    turn `json:"next,omitzero"`
	// Mark is a cause that a witness has reported. It stays, because that witness may be unreachable at the next start.
	Mark string `json:"mark,omitempty"`
	// Restored is the nonce of a deliberate restore that the arbiter has not accepted yet.
	Restored string `json:"restored,omitempty"`
	// Location is where the etcd was at its last turn. Stopped means that all of its coordinators have since stopped in order.
	Location string `json:"location,omitempty"`
	Stopped  bool   `json:"stopped,omitempty"`
}

func (l *local) has(t turn) bool { return t.Token != "" && (t == l.Current || t == l.Next) }

// binding is the record in the arbiter.
type binding struct {
	Version int  `json:"version"`
	Turn    turn `json:"turn"`
	// Displaced is the turn that a blank etcd replaced. Its stores may return until the blank etcd is used.
	Displaced turn `json:"displaced,omitzero"`
	// Restored is the last accepted nonce. A copy of the restored stores cannot use it again.
	Restored string `json:"restored,omitempty"`
	// Journal is the ID of the journal that was used with Turn.
	Journal int64 `json:"journal,string,omitempty"`
}

// state is a consistent view of the stores and the arbiter.
type state struct {
	local    local
	localRev int64
	bound    binding
	boundRev int64 // 0 if the arbiter has no record
	// blank means that the etcd has never had a slot.
	blank bool
	// journalBehind means that the journal lacks a turn that etcd has.
	journalBehind bool
}

// standing says whether the stores may serve.
type standing int

const (
	refused standing = iota
	// current stores may serve.
	current
	// restored stores replace the bound ones by an operator's decision.
	restored
	// replacement stores may replace the bound ones while the region owns none of their slots. Every slot then reaches
	// them under a seal, which says where its chain continues.
	replacement
)

// judge returns the standing of the stores, and why they are not current.
func (s *state) judge() (_ standing, cause string) {
	l, b := &s.local, &s.bound
	switch {
	case l.Mark != "":
		return refused, l.Mark
	case l.Restored != "" && (l.Restored != b.Restored || l.has(b.Turn)):
		return restored, "its stores were restored from a backup"
	case s.journalBehind:
		return refused, "its journal is empty or older than its etcd"
	case s.boundRev == 0, l.has(b.Turn):
		return current, ""
	case b.Turn.Number < l.Current.Number: // The arbiter once accepted Current, so it was restored itself.
		return current, ""
	case s.blank:
		return replacement, "its etcd is empty, but the region has served on another one"
	case l.has(b.Displaced):
		return replacement, "its etcd was replaced by an empty one"
	case l.Current.Store == b.Turn.Store:
		return refused, "its etcd is older than what the region has acknowledged: it is a backup or a copy"
	}
	return refused, "its etcd is not the one that the region last served on"
}

// code is the value of --rebind-stores that accepts this state and no later one.
func (s *state) code() string {
	return fmt.Sprintf("%.4x", sha256.Sum256(fmt.Append(nil, s.local, s.bound.Turn)))
}

// nextBinding returns the arbiter's record once it has accepted the pending turn.
func (s *state) nextBinding() binding {
	next := s.bound
	next.Version = s.local.Version
	next.Turn = s.local.Next
	switch {
	case !s.blank:
		next.Displaced = turn{}
	case next.Displaced == turn{} && !s.local.has(s.bound.Turn):
		next.Displaced = s.bound.Turn
	}
	if s.local.Restored != "" {
		next.Restored = s.local.Restored
	}
	return next
}
