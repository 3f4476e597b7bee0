package topics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/format"
)

// The names of the arbiter's rows are part of the stored format.
const (
	topicTable    = "topics"
	importTable   = "topic-imports"
	importsKey    = "done"
	waitingPrefix = "waiting/"
)

// table reads and writes the arbiter's rows.
type table struct{ arbiter *arbiter.Arbiter }

// decode leaves value unchanged if the row does not exist.
func decode(stored arbiter.Row, value any) error {
	if stored.Rev == 0 {
		return nil
	}
	if err := format.Topics.CheckJSON(fmt.Sprintf("row %q", stored.Key), stored.Value); err != nil {
		return err
	}
	if err := json.Unmarshal(stored.Value, value); err != nil {
		return fmt.Errorf("decode the topics' row %q: %w", stored.Key, err)
	}
	return nil
}

func encode(table, key string, rev int64, value any) (arbiter.In, error) {
	encoded, err := json.Marshal(value)
	if err != nil {
		return arbiter.In{}, fmt.Errorf("encode the topics' row %q: %w", key, err)
	}
	return arbiter.In{Table: table, Key: key, Value: encoded, Rev: rev}, nil
}

func decodeRow(stored arbiter.Row) (*row, error) {
	r := &row{Version: format.Topics.Version, name: stored.Key, rev: stored.Rev}
	return r, decode(stored, r)
}

func decodeImports(stored arbiter.Row) (imports, error) {
	state := imports{Version: format.Topics.Version, rev: stored.Rev}
	err := decode(stored, &state)
	return state, err
}

func (t table) imports(ctx context.Context) (imports, error) {
	stored, err := t.arbiter.Get(ctx, importTable, importsKey)
	if err != nil {
		return imports{}, err
	}
	return decodeImports(stored)
}

// waiting drops a reason that has ended, because a region that is down cannot withdraw it.
func (t table) waiting(ctx context.Context, region string) (report waiting, _ error) {
	stored, readErr := t.arbiter.Get(ctx, importTable, waitingPrefix+region)
	dep, depErr := t.arbiter.Deployment(ctx)
	if err := errors.Join(readErr, depErr, decode(stored, &report)); err != nil {
		return report, err
	}
	if report.Why == NeedsFormat && dep.RecordFormat >= record.OpenFormat {
		report.Why = ""
	}
	return report, nil
}

// read returns a topic and the imports as of one revision. The row of a topic that does not exist is empty.
func (t table) read(ctx context.Context, name string) (*row, imports, error) {
	stored, err := t.arbiter.GetAll(ctx, arbiter.In{Table: topicTable, Key: name}, arbiter.In{Table: importTable, Key: importsKey})
	if err != nil {
		return nil, imports{}, err
	}
	r, rowErr := decodeRow(stored[0])
	state, stateErr := decodeImports(stored[1])
	return r, state, errors.Join(rowErr, stateErr)
}

// rows returns all topics in the order of their names.
func (t table) rows(ctx context.Context) ([]*row, error) {
	stored, err := t.arbiter.List(ctx, topicTable, "")
	if err != nil {
		return nil, err
	}
	rows := make([]*row, len(stored))
	for i := range stored {
		if rows[i], err = decodeRow(stored[i]); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// write returns arbiter.ErrChanged if the row has changed since it was read.
func (t table) write(ctx context.Context, r *row) error {
	if r.isEmpty() {
		return t.arbiter.Delete(ctx, topicTable, r.name, r.rev)
	}
	stored, err := encode(topicTable, r.name, r.rev, r)
	if err == nil {
		_, err = t.arbiter.PutAll(ctx, stored)
	}
	return err
}

// collapse makes a topic shared if every member has imported, and their lists are equal.
func (t table) collapse(ctx context.Context, name string) error {
	dep, err := t.arbiter.Deployment(ctx)
	if err != nil {
		return err
	}
	for {
		r, state, err := t.read(ctx, name)
		if err != nil || len(state.missing(dep.Members())) > 0 {
			return err
		}
		if isCollapsed, err := r.collapse(dep.Members()); err != nil || !isCollapsed {
			return err
		}
		if err := t.write(ctx, r); !errors.Is(err, arbiter.ErrChanged) {
			return err
		}
	}
}

// collapseAll continues after a topic that it cannot compare.
func (t table) collapseAll(ctx context.Context) error {
	rows, err := t.rows(ctx)
	for _, r := range rows {
		if r.isRegional() && ctx.Err() == nil {
			err = errors.Join(err, t.collapse(ctx, r.name))
		}
	}
	return errors.Join(err, ctx.Err())
}
