package txn

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file decides whether a native request repeats the one that began a transaction.

// RequestSum identifies the request that began a transaction. It is stored with the outcome, so its derivation must never change.
// The zero value stands for a request over DTM's protocols.
type RequestSum struct {
	// Exact is the start of the digest. It still matches after branches were registered.
	Exact [12]byte
	// Meaning is equal for requests that make the same calls.
	Meaning [12]byte
}

// RequestSum returns nil if the request was lost with its region.
func (s *State) RequestSum() *RequestSum {
	switch {
	case s.lacksRequest():
		return nil
	case s.Digest == "":
		return &RequestSum{}
	}
	return &RequestSum{Exact: digestStart(s.Digest), Meaning: meaningOf(s.Branches, &s.Opt)}
}

// Matches reports whether a native request is a repeat.
func (r *RequestSum) Matches(sp *Spec) bool {
	return r.Exact == digestStart(sp.Digest) || sp.means(r.Meaning)
}

func (s *State) repeatedBy(sp *Spec) bool {
	return s.Digest != "" && sp.Digest != "" && (s.Digest == sp.Digest || sp.means(meaningOf(s.Branches, &s.Opt)))
}

// means reports whether a request has a stored meaning. A regional request may have begun as a global one, while replication lagged.
func (sp *Spec) means(stored [12]byte) bool {
	global := sp.Opt
	global.Durability = Global
	return stored == meaningOf(sp.Branches, &sp.Opt) || stored == meaningOf(sp.Branches, &global)
}

// MismatchError refuses another request under the transaction's gid, and states the first request's outcome.
func (s *State) MismatchError() error {
	outcome := "is undecided and may still commit"
	if s.Phase.Commit() {
		outcome = "has committed"
	} else if s.Phase.Decided() {
		outcome = "has aborted"
	}
	return s.refuse(CodeMismatch, "the gid or idempotency key was used with another body. The first request %s, and this one was not executed", outcome)
}

func digestStart(digest string) (start [12]byte) {
	copy(start[:], digest)
	return start
}

// meaningOf hashes what the participants receive, and the durability. It leaves out timeouts, retry settings and the trace context.
func meaningOf(branches []Branch, opt *Options) [12]byte {
	text := []byte{byte(opt.Durability)}
	for _, name := range slices.Sorted(maps.Keys(opt.Headers)) {
		if !strings.EqualFold(name, "traceparent") && !strings.EqualFold(name, "tracestate") {
			text = appendFields(append(text, 'h'), name, opt.Headers[name])
		}
	}
	branches = asSent(branches)
	for i := range branches {
		b := &branches[i]
		text = appendFields(append(text, 'b'), string(b.ID), b.Try, b.Confirm, b.Cancel, b.Account, canonicalPayload(withoutPlan(b.Payload)))
		text = fmt.Appendf(text, "%d%t%t", b.After, b.Message, b.UseResults)
	}
	sum := sha256.Sum256(text)
	return [12]byte(sum[:])
}

// samePayload ignores plans, because a repeat may have got another or none. Attaching one removes the spaces around a payload.
func samePayload(a, b []byte) bool {
	if !hasPlan(a) && !hasPlan(b) {
		return bytes.Equal(a, b)
	}
	return bytes.Equal(bytes.TrimSpace(withoutPlan(a)), bytes.TrimSpace(withoutPlan(b)))
}
