package record

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// A summary outlives the record. It is a version byte, the two parts of txn.RequestSum, the tenant, a zero byte and the caller.
const (
	summaryVersion = 1
	summaryNamesAt = 25
	purposeSummary = "summary"
)

// Summary returns what the journal keeps with the outcome: the request's identity and its caller. It is nil if they are unknown.
func (t *Tx) Summary() ([]byte, error) {
	sum := t.State.RequestSum()
	if sum == nil {
		return nil, nil
	}
	return Encrypt(purposeSummary, slices.Concat([]byte{summaryVersion}, sum.Exact[:], sum.Meaning[:], []byte(t.State.Tenant+"\x00"+t.State.Caller)))
}

// ReadSummary adds a stored summary to a trimmed transaction. An empty one adds nothing.
func (t *Tx) ReadSummary(stored []byte) error {
	summary, err := Decrypt(purposeSummary, stored)
	switch {
	case len(stored) == 0:
		return nil
	case err != nil:
		return err
	case len(summary) <= summaryNamesAt || summary[0] != summaryVersion:
		return fmt.Errorf("%w: its request summary is damaged or from a newer release", ErrCorrupt)
	}
	t.Request = &txn.RequestSum{Exact: [12]byte(summary[1:]), Meaning: [12]byte(summary[13:])}
	t.State.Tenant, t.State.Caller, _ = strings.Cut(string(summary[summaryNamesAt:]), "\x00")
	return nil
}
