package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// This file lets a repeated split replace a target that is lost before the journal's first start.
//
// Each list of targets that source 0 records is a generation. The first start moves every target to stageOpening before it moves
// any to stageInUse. One target that has not reached stageOpening thus proves that no target has a row that the source lacks.
// A split takes that target into the next generation in the same SQL transaction, so the old generation can never start.

// The values of partStage.
const (
	stageInUse   = 0
	stageUnused  = 1
	stageOpening = 2
)

var (
	errTargetChanged = errors.New("the database was emptied, or another run of lockstep journal split has changed it")
	errSuccessorUsed = errors.New("the new journal has been used, so the old one may lack rows; replace the lost database as in docs/scaling.md")
)

func isInUse(parts map[int]int64) bool {
	return parts[partCopying] == 0 && parts[partStage] == stageInUse
}

// requireUnusedSuccessor reads every remaining target, because one that was restored from a backup looks unused.
func (s *split) requireUnusedSuccessor(ctx context.Context) error {
	for i, db := range s.targets {
		if !slices.Contains(s.successor, s.nonces[i]) {
			continue
		}
		parts, err := db.identityParts(ctx, db.read, "lockstep_offset")
		if err != nil {
			return err
		}
		if isInUse(parts) {
			return errSuccessorUsed
		}
	}
	return nil
}

// successorPart is where source 0 records a target's nonce. Generations count from 1.
func successorPart(generation int64, position int) int {
	return partSuccessors + int(generation-1)*MaxDatabases + position
}

// lastSuccessor returns generation 0 for a source that has recorded no targets.
func lastSuccessor(parts map[int]int64) (generation int64, nonces []int64) {
	for parts[successorPart(generation+1, 0)] != 0 {
		generation++
	}
	for i := 0; generation > 0 && parts[successorPart(generation, i)] != 0; i++ {
		nonces = append(nonces, parts[successorPart(generation, i)])
	}
	return generation, nonces
}

// revokeSuccessor makes the remaining targets incomplete copies again. It begins with the last, which a start reaches last.
func (s *split) revokeSuccessor(ctx context.Context) error {
	if err := s.requireUnusedSuccessor(ctx); err != nil {
		return err
	}
	isRevoked := len(s.successor) == 0
	for i, db := range slices.Backward(s.targets) {
		if !slices.Contains(s.successor, s.nonces[i]) {
			continue
		}
		err := db.changeIdentity(ctx, replaceStored, func(stored map[int]int64) (map[int]int64, error) {
			isReleased := stored[partCopying] == 0
			switch generation := stored[partGeneration]; {
			case stored[partNonce] != s.nonces[i], generation > s.generation, generation == s.generation && isReleased:
				return nil, errTargetChanged
			case !isRevoked && isReleased && stored[partStage] != stageUnused:
				return nil, errSuccessorUsed
			}
			return map[int]int64{partCopying: 1, partGeneration: s.generation}, nil
		})
		if err != nil {
			return err
		}
		isRevoked = true
	}
	if !isRevoked {
		return errOtherSuccessor
	}
	return nil
}

func awaitsFirstStart(parts map[int]int64) bool { return parts[partStage] != stageInUse }

// checkGenerations refuses a list with a target that a split has replaced. Such a target never reaches stageInUse.
func checkGenerations(all []map[int]int64) error {
	differs := func(parts map[int]int64) bool {
		return parts[partGeneration] != all[0][partGeneration] || parts[partID] != all[0][partID]
	}
	if slices.ContainsFunc(all, awaitsFirstStart) && slices.ContainsFunc(all, differs) {
		return errors.New("the journal's databases are from different splits; list those of the last lockstep journal split")
	}
	return nil
}

// startAfterSplit does nothing unless a reachable database awaits its first start. It is safe to repeat.
func (j *Journal) startAfterSplit(ctx context.Context) error {
	var found []map[int]int64
	var empty *database
	for _, db := range j.all {
		if db.gate.err() != nil {
			continue
		}
		switch parts, err := db.completeParts(ctx); {
		case err != nil:
			return err
		case parts[partGeneration] == 0 && parts[partID] == 0:
			empty = db
		default:
			found = append(found, parts)
		}
	}
	if !slices.ContainsFunc(found, awaitsFirstStart) {
		return nil
	}
	if err := errors.Join(j.requireAll("the first start after a split"), checkGenerations(found)); err != nil {
		return err
	}
	last := found[len(found)-1]
	switch {
	case empty != nil && last[partStage] == stageUnused && !slices.ContainsFunc(found, isInUse):
		return fmt.Errorf("%s is empty; check its address, or repeat lockstep journal split to fill it", empty.title())
	case empty != nil:
		return nil // It may have been used. Identity reports the conflict.
	}
	if err := j.advanceStage(ctx, last[partGeneration], stageUnused, stageOpening); err != nil {
		return err
	}
	return j.advanceStage(ctx, last[partGeneration], stageOpening, stageInUse)
}

func (j *Journal) advanceStage(ctx context.Context, generation, from, to int64) error {
	for _, db := range j.all {
		err := db.changeIdentity(ctx, replaceStored, func(stored map[int]int64) (map[int]int64, error) {
			switch {
			case stored[partGeneration] != generation:
				return nil, errTargetChanged
			case stored[partStage] != from: // Another start has advanced it.
				return nil, nil
			}
			return map[int]int64{partStage: to}, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
