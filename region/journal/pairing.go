package journal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
)

// This file gives a journal's databases one identity.
//
// Database 0 chooses the ID, and no database is marked as paired before all have that ID. A paired database therefore proves its
// membership alone, and an empty one beside it has lost its data.

// Identity returns the journal's identity.
func (j *Journal) Identity(ctx context.Context) (Identity, error) {
	if id := j.pairedID.Load(); id != 0 { // The probes keep checking it.
		return Identity{ID: id, Paired: true}, nil
	}
	found := map[int]Identity{}
	var down error
	for i, db := range j.all {
		if err := db.gate.err(); err != nil {
			down = errors.Join(down, err)
			continue
		}
		var err error
		if found[i], err = db.Identity(ctx); err != nil {
			return Identity{}, err
		}
	}
	id := commonIdentity(found)
	if down != nil && !id.Paired {
		return Identity{}, fmt.Errorf("%w; a start requires one paired database, and pairing requires all of them", down)
	}
	if id.Paired {
		j.requireID(id.ID)
	}
	return id, nil
}

// requireID tells the probes which ID the databases must have. 0 suspends them.
func (j *Journal) requireID(id int64) {
	if len(j.all) > 1 {
		j.pairedID.Store(id)
	}
}

// commonIdentity combines the identities of some databases, by position. An interrupted InitIdentity leaves no ID.
func commonIdentity(found map[int]Identity) Identity {
	positions := slices.Sorted(maps.Keys(found))
	first := slices.IndexFunc(positions, func(i int) bool { return found[i].ID != 0 })
	if first < 0 {
		return Identity{}
	}
	common := found[positions[first]]
	isAnyPaired := slices.ContainsFunc(positions, func(i int) bool { return found[i].Paired })
	var empty []int
	for _, i := range positions {
		switch id := found[i].ID; {
		case id == 0:
			empty = append(empty, i)
		case id != common.ID:
			return Identity{Conflict: fmt.Sprintf("journal databases %d and %d belong to different journals", positions[first], i)}
		}
		common.Paired = common.Paired && found[i].Paired
	}
	switch {
	case len(empty) == 0:
		return common
	case isAnyPaired:
		return Identity{Conflict: fmt.Sprintf("journal database %d is empty, and the others are in use", empty[0])}
	}
	return Identity{}
}

// ReadIdentity returns the identity of the journal at url without creating or migrating it.
func ReadIdentity(ctx context.Context, url string) (id Identity, err error) {
	return ReadIdentityOfAll(ctx, []string{url})
}

// ReadIdentityOfAll is ReadIdentity for a list of databases. It requires all of them.
func ReadIdentityOfAll(ctx context.Context, urls []string) (_ Identity, err error) {
	j, err := newJournal(urls, nil)
	if err != nil {
		return Identity{}, err
	}
	defer func() { err = errors.Join(err, j.Close()) }()
	found := map[int]Identity{}
	for i, db := range j.all {
		if found[i] = (Identity{}); db.isMissingFile() {
			continue
		}
		if err := db.connect(ctx, db.address); err != nil {
			return Identity{}, err
		}
		if found[i], err = db.Identity(ctx); err != nil && !db.d.noTable(err) {
			return Identity{}, err
		}
	}
	return commonIdentity(found), nil
}

func (j *database) isMissingFile() bool {
	_, err := os.Stat(j.address.file)
	return j.address.file != "" && errors.Is(err, os.ErrNotExist)
}

// InitIdentity assigns id unless the journal already has an ID.
func (j *Journal) InitIdentity(ctx context.Context, id int64) error {
	for _, db := range j.all {
		if err := db.writeIdentity(ctx, map[int]int64{partID: id, partPaired: 0}, keepStored); err != nil {
			return err
		}
		stored, err := db.Identity(ctx)
		if err != nil || stored.Paired { // An empty database must not join a paired one.
			return err
		}
		if db.index > 0 && stored.ID != id {
			return nil // Identity reports the conflict.
		}
		id = stored.ID
	}
	return nil
}

// PairIdentity sets the ID and notes that an etcd has recorded it. It requires every database.
// After a Conflict, pass a new ID, so that a replaced database is refused if it returns.
func (j *Journal) PairIdentity(ctx context.Context, id int64) error {
	if err := j.requireAll("pairing"); err != nil {
		return err
	}
	j.requireID(0)
	for _, db := range j.all {
		if err := db.writeIdentity(ctx, db.pairedParts(id), replaceStored); err != nil {
			return err
		}
	}
	j.requireID(id)
	return nil
}

func (j *database) pairedParts(id int64) map[int]int64 {
	parts := map[int]int64{partID: id, partPaired: 1}
	if j.count > 1 {
		parts[partStage] = stageInUse
	}
	return parts
}

func (j *Journal) requireAll(purpose string) error {
	for _, db := range j.all {
		if err := db.gate.err(); err != nil {
			return fmt.Errorf("%s requires every database: %w", purpose, err)
		}
	}
	return nil
}
