package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file moves a journal to more databases. At no time can two journals with its ID be used:
//
//  1. Each target is marked as an incomplete copy, which no coordinator opens.
//  2. The sources' tables are renamed. That stops every reader and writer, of any release, so the rows no longer change.
//  3. The rows are copied and compared.
//  4. Source 0 records the targets as its successor. Only one list of targets can win this write.
//  5. The targets lose their marks.
//
// Until the first start, a repeated split can replace a lost target. See splitgenerations.go.

// retiredSuffix ends the names of a source's tables after step 2.
const retiredSuffix = "_retired"

// quietFor is how long Split watches for a coordinator's probe. That only prevents an outage by mistake.
var quietFor = 3 * probeEvery

// Split copies a journal to empty databases, and permanently retires the old ones. It is safe to repeat after an error.
// The new number of databases must be a multiple of the old one. The sources' user must own their tables.
func Split(ctx context.Context, from, to []string, report func(string)) (err error) {
	sources, err := newJournal(from, nil)
	if err != nil {
		return err
	}
	targets, err := newJournal(to, nil)
	if err != nil {
		return err
	}
	if len(to) < 2 || len(to)%len(from) != 0 {
		return fmt.Errorf("cannot split %d databases into %d: give at least two, and a multiple of the old number; nothing was changed", len(from), len(to))
	}
	defer func() { err = errors.Join(err, sources.Close(), targets.Close()) }()
	s := &split{sources: sources.all, targets: targets.all, report: report}
	for _, step := range []func(context.Context) error{s.readSources, s.checkSlots, s.claimTargets} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("%w; the old journal was not changed by this run", err)
		}
	}
	steps := []func(context.Context) error{s.retireSources, s.copyTables, s.recordSuccessor, s.releaseTargets}
	if s.isRecorded { // A coordinator may already have changed a released target.
		steps = steps[2:]
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return fmt.Errorf("%w; no row was lost, but the split is incomplete: correct the cause and repeat it", err)
		}
	}
	return nil
}

type split struct {
	sources, targets []*database
	report           func(string)
	identity         Identity
	// nonces identifies the targets. successor has the nonces that source 0 had last recorded at the start, if any.
	nonces, successor []int64
	// generation is that of successor, until claimTargets begins the next one.
	generation int64
	// isRecorded means that the targets are the successor, and only need to be released.
	isRecorded bool
}

var errOtherSuccessor = errors.New("the journal has already been split into other databases")

func (j *database) requireNotRetired(ctx context.Context) error {
	isRetired, err := j.hasVersion(ctx, versionRetired)
	if isRetired {
		return fmt.Errorf("the journal at %s was retired by lockstep journal split; complete that command, and list the new databases in --journal-databases", j.where)
	}
	return err
}

// sourceParts reads the identity of a source that may be retired.
func (j *database) sourceParts(ctx context.Context) (map[int]int64, error) {
	parts, err := j.identityParts(ctx, j.read, "lockstep_offset"+retiredSuffix)
	if err != nil && j.d.noTable(err) {
		parts, err = j.identityParts(ctx, j.read, "lockstep_offset")
	}
	if err == nil && (parts[partCopying] != 0 || j.count > 1 && parts[partCount] == 0) {
		err = fmt.Errorf("%s is empty or an incomplete copy", j.where)
	}
	return parts, err
}

func (s *split) readSources(ctx context.Context) error {
	found := map[int]Identity{}
	var probed int64
	var all []map[int]int64
	for i, db := range s.sources {
		if db.isMissingFile() {
			return fmt.Errorf("%s does not exist", db.where)
		}
		if err := db.connect(ctx, db.address); err != nil {
			return err
		}
		parts, err := db.sourceParts(ctx)
		if err == nil {
			err = db.migrate(ctx)
		}
		if err != nil {
			return err
		}
		if parts[partSoleSuccessor] != 0 {
			return errOtherSuccessor
		}
		found[i] = Identity{ID: parts[partID], Paired: parts[partPaired] != 0}
		if i == 0 {
			probed = parts[partProbe]
			s.generation, s.successor = lastSuccessor(parts)
		}
		all = append(all, parts)
	}
	if err := checkGenerations(all); err != nil {
		return err
	}
	if s.identity = commonIdentity(found); s.identity.Conflict != "" {
		return errors.New(s.identity.Conflict)
	}
	delay.Wait(ctx, quietFor) // If ctx ends, the next statement reports it.
	parts, err := s.sources[0].sourceParts(ctx)
	if err == nil && parts[partProbe] != probed {
		return errors.New("a coordinator is using the journal; stop the region's coordinators first")
	}
	return err
}

// checkSlots refuses a row whose slot is damaged. Its copy would not be found by its gid, which could then be decided again.
func (s *split) checkSlots(ctx context.Context) error {
	for _, db := range s.sources {
		err := db.eachRow(ctx, "SELECT gid, slot FROM lockstep_journal", nil, func(rows *sql.Rows) error {
			var gid string
			var stored int
			err := rows.Scan(&gid, &stored)
			if want := slot.Of(gid); err == nil && stored != want {
				return fmt.Errorf("transaction %q has the slot %d instead of %d; repair it first", gid, stored, want)
			}
			return err
		})
		if err != nil && !db.d.noTable(err) { // An earlier run has checked and retired a missing table.
			return fmt.Errorf("check the rows of %s: %w", db.where, err)
		}
	}
	return nil
}

func (s *split) claimTargets(ctx context.Context) error {
	isRevoked := false
	for _, db := range s.targets {
		if err := db.connect(ctx, db.address); err != nil {
			return err
		}
		if err := db.prepare(ctx); err != nil {
			return err
		}
		parts, err := db.identityParts(ctx, db.read, "lockstep_offset")
		if err != nil {
			return err
		}
		s.nonces = append(s.nonces, parts[partNonce])
		isRevoked = isRevoked || parts[partGeneration] > s.generation
	}
	if s.isRecorded = slices.Equal(s.nonces, s.successor) && !isRevoked; s.isRecorded {
		return nil
	}
	s.generation++
	err := s.revokeSuccessor(ctx)
	for i := 0; i < len(s.targets) && err == nil; i++ {
		s.nonces[i], err = s.claim(ctx, s.targets[i])
	}
	return err
}

func (s *split) claim(ctx context.Context, target *database) (nonce int64, _ error) {
	parts, err := target.identityParts(ctx, target.read, "lockstep_offset")
	if err != nil {
		return 0, err
	}
	if parts[partCount] == 0 {
		claim := map[int]int64{partCopying: 1, partNonce: rand.Int64() | 1}
		if s.identity.ID != 0 { // A seeded journal has no ID yet, and InitIdentity must find no row for it.
			claim[partID] = s.identity.ID
		}
		if err := target.writeIdentity(ctx, claim, keepStored); err != nil {
			return 0, err
		}
		if parts, err = target.identityParts(ctx, target.read, "lockstep_offset"); err != nil {
			return 0, err
		}
	}
	if parts[partCopying] == 0 || parts[partID] != s.identity.ID {
		return 0, fmt.Errorf("%s already belongs to a journal; use an empty database", target.where)
	}
	return parts[partNonce], target.CreateSearchIndex(ctx)
}

// retireSources renames before it marks, so that a user without the privilege for that changes nothing.
func (s *split) retireSources(ctx context.Context) error {
	for _, db := range s.sources {
		for _, table := range splitTables {
			if _, err := db.maxOf(ctx, "0", table.name+retiredSuffix+" WHERE 1 = 0"); err == nil {
				continue
			}
			if _, err := db.write.ExecContext(ctx, "ALTER TABLE "+table.name+" RENAME TO "+table.name+retiredSuffix); err != nil {
				return fmt.Errorf("rename %s at %s, which requires its owner: %w", table.name, db.where, err)
			}
		}
		if err := db.inTx(ctx, func(tx *sql.Tx) error { return db.markVersion(ctx, tx, versionRetired) }); err != nil {
			return fmt.Errorf("mark %s as retired: %w", db.where, err)
		}
		s.report("retired " + db.where)
	}
	return nil
}

func (s *split) copyTables(ctx context.Context) error {
	for _, target := range s.targets {
		source := s.sources[target.index*len(s.sources)/len(s.targets)]
		var total uint64
		for _, table := range splitTables {
			rows, err := table.copy(ctx, source, target)
			if err != nil {
				return fmt.Errorf("copy %s to %s: %w", table.name, target.where, err)
			}
			total += rows
		}
		if err := target.advanceSequences(ctx, slog.LevelDebug); err != nil {
			return err
		}
		s.report(fmt.Sprintf("copied and compared %d rows of %s", total, target.title()))
	}
	return nil
}

func (s *split) recordSuccessor(ctx context.Context) error {
	const table = "lockstep_offset" + retiredSuffix
	var rows [][]any
	for i, nonce := range s.nonces {
		rows = append(rows, []any{identityOrigin, successorPart(s.generation, i), nonce})
	}
	return s.sources[0].noteAnd(ctx, table+" (origin, part, next_offset)", "origin, part", "", rows, func(tx *sql.Tx) error {
		parts, err := s.sources[0].identityParts(ctx, tx, table)
		if _, recorded := lastSuccessor(parts); err == nil && !slices.Equal(recorded, s.nonces) {
			return errOtherSuccessor
		}
		return err
	})
}

func (s *split) releaseTargets(ctx context.Context) error {
	for i, db := range s.targets {
		err := db.changeIdentity(ctx, replaceStored, func(stored map[int]int64) (map[int]int64, error) {
			switch {
			case stored[partNonce] != s.nonces[i] || stored[partGeneration] > s.generation:
				return nil, errTargetChanged
			case stored[partCopying] == 0:
				return nil, nil
			}
			return map[int]int64{partCopying: 0, partGeneration: s.generation, partStage: stageUnused}, nil
		})
		if err != nil {
			return fmt.Errorf("mark the copy at %s as complete: %w", db.where, err)
		}
		s.report(db.title() + " is ready")
	}
	return nil
}
