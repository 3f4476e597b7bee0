package planning

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// This file adds a branch for each further part of a plan.
//
// Two attempts of one request can get different parts, because a plan may contain a time, a new id or a value that was read.
// The accounts still get all parts of one plan or none, because:
//  1. Parts require --survive region. A survivor therefore knows every attempt that has committed, and answers its repeat from the
//     record. An attempt that a failover has lost has left only holds, which the failover releases.
//  2. An attempt stores all parts of one new plan, and commits only if each try has succeeded. A participant fails a try that
//     meets a hold or a posting of another plan.
//  3. An id stands for the same account in every attempt. An added branch's id is derived from its account, and a participant puts
//     first an account that the payload names. No region can therefore take a lost attempt's hold for another account's.
//  4. No repeat reuses a recalled part, and none completes a commit that was rebuilt from the participants.

var errRebuiltWithParts = unplannedError{errors.New("it has committed, but its record was lost, and a repeat cannot supply the same rows again; " +
	"recover the failed region, or see docs/runbooks/divergence.md")}

// withParts returns a copy of the spec in which some branches have their parts. parts has them by the branch's id.
func withParts(spec txn.Spec, parts map[txn.BranchID][]plans.Part) (txn.Spec, error) {
	sent := spec.Branches
	spec.Branches = slices.Clone(sent)
	added := map[int][]int{}
	for i, b := range sent {
		for n, part := range parts[b.ID] {
			planned, err := partBranch(b, n+1, part)
			if err != nil {
				return spec, fmt.Errorf("branch %q: %w", string(b.ID), err)
			}
			if n == 0 {
				spec.Branches[i] = planned
				continue
			}
			added[i] = append(added[i], len(spec.Branches))
			spec.Branches = append(spec.Branches, planned)
		}
	}
	if len(spec.Branches) > txn.RegisteredMax {
		return spec, fmt.Errorf("the plans change %d rows and unique values, and the limit is %d", len(spec.Branches), txn.RegisteredMax)
	}
	taken := map[txn.BranchID]bool{}
	for i := range spec.Branches {
		b := &spec.Branches[i]
		if taken[b.ID] {
			return spec, fmt.Errorf("the id %q is needed for a part of another branch; choose another", string(b.ID))
		}
		taken[b.ID] = true
		for _, awaited := range b.After {
			b.After = slices.Concat(b.After, added[awaited])
		}
	}
	return spec, nil
}

// partBranch returns the branch for a part. The first keeps the client's id and payload, with which a repeat is compared.
func partBranch(sent txn.Branch, number int, part plans.Part) (b txn.Branch, err error) {
	if sent.Account != "" {
		return b, errors.New("its plan chooses the rows, so leave its account empty")
	}
	b = sent
	b.Account = part.Account
	if number > 1 {
		digest := sha256.Sum256([]byte(part.Account))
		b.ID = sent.ID + "." + txn.BranchID(hex.EncodeToString(digest[:8]))
		b.Payload = []byte("{}")
	}
	if err := txn.CheckName(string(b.ID)); err != nil {
		return b, fmt.Errorf("the id of part %d: %w", number, err)
	}
	b.Payload, err = plans.Attach(b.Payload, part.Plan)
	return b, err
}

// isRebuiltCommit reports whether a repeat would be asked for the branches that a committed record lacks.
func isRebuiltCommit(stored *txn.State) bool {
	return stored.Phase.Commit() && stored.RequestSum() == nil
}
