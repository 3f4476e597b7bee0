package check

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
)

// State is an account in one region.
type State struct {
	// Fields are its values by name.
	Fields map[string]string `json:"fields"`
	// Postings identifies the postings and holds that Fields include. It is empty if they are unknown.
	Postings string `json:"postings,omitempty"`
}

// States are accounts by id.
type States map[string]State

// Used leaves out the accounts that have no posting, no hold and no value.
func (s States) Used() States {
	used := maps.Clone(s)
	maps.DeleteFunc(used, func(_ string, a State) bool { return a.Postings == "0/0" && a.Fields["state"] == "{}" })
	return used
}

// AddWrongRows takes a region's answer to GET /lockstep/check.
func (s States) AddWrongRows(region string, answer []byte) error {
	var checked struct {
		Accounts map[string]struct {
			Row, Want string
			Waiting   bool
		}
	}
	if err := json.Unmarshal(answer, &checked); err != nil {
		return fmt.Errorf("decode the check of the rows: %w", err)
	}
	for id, account := range checked.Accounts {
		switch {
		case account.Waiting:
			s.Set(id+" in SQL", "row", "rejected by the database of "+region)
		case account.Row != account.Want:
			s.Set(id+" in SQL", "row", fmt.Sprintf("%s instead of %s in %s", cmp.Or(account.Row, "no row"), cmp.Or(account.Want, "no row"), region))
		}
	}
	return nil
}

// Set stores one field of an account.
func (s States) Set(account, field, value string) {
	if s[account].Fields == nil {
		s[account] = State{Fields: map[string]string{}}
	}
	s[account].Fields[field] = value
}

// flatten stores a JSON text, with one field for each member of its objects.
func (s State) flatten(path string, text []byte) {
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil || len(members) == 0 {
		s.Fields[strings.TrimPrefix(path, "state.")] = string(text)
		return
	}
	for name, value := range members {
		s.flatten(path+"."+name, value)
	}
}

// ReadStates reads the records of a participant built on replicated accounts. They have exactly the replicated fields, whereas its
// own table may also have local columns, such as the time of the last write.
// The given columns are read from the same snapshot, as the fields TABLE.NAME.
func ReadStates(ctx context.Context, address string, columns ...Column) (States, error) {
	states := States{}
	err := reading(ctx, address, func(tx *sql.Tx, kind string) error {
		records, err := readCells(tx, "SELECT id, record FROM lockstep_account")
		if err != nil {
			return err
		}
		for _, row := range records {
			if states[row.id], err = parseRecord(row.value); err != nil {
				return fmt.Errorf("read the record of %s: %w", row.id, err)
			}
		}
		for _, c := range columns {
			rows, err := c.read(ctx, tx, kind)
			if err != nil {
				return err
			}
			for _, row := range rows {
				states.Set(row.id, c.Table+"."+c.Name, row.value)
			}
		}
		return nil
	})
	return states, err
}

// Column names a column of a table of accounts, and that table's key. The table may be qualified, and commas separate the columns of a key.
type Column struct{ Table, ID, Name string }

type cell struct{ id, value string }

func (c Column) read(ctx context.Context, tx *sql.Tx, kind string) ([]cell, error) {
	table, err := accounttable.Find(ctx, tx, kind == "postgres", c.Table, c.ID)
	if err != nil {
		return nil, err
	}
	column, err := table.Column(c.Name)
	if err != nil {
		return nil, err
	}
	return readCells(tx, "SELECT "+table.Account()+", "+column+" FROM "+table.Name)
}

// readCells reads NULL as 0, as the sidecar reads a counter.
func readCells(tx *sql.Tx, query string) ([]cell, error) {
	return all(tx, query, func(r *sql.Rows, row *cell) error {
		var value sql.NullString
		err := r.Scan(&row.id, &value)
		if row.value = value.String; !value.Valid || decimalZero.MatchString(row.value) {
			row.value = "0"
		}
		return err
	})
}

var decimalZero = regexp.MustCompile(`^0\.0+$`)

// parseRecord reads JSON, or the compact form: "2 POSTED PENDING ..." and three lines of states, of which the last is current.
func parseRecord(text string) (State, error) {
	var record struct{ Posted, Pending, Current string }
	if lines := strings.Split(text, "\n"); len(lines) == 4 {
		record.Current = lines[3]
		if _, err := fmt.Sscanf(lines[0], "2 %s %s", &record.Posted, &record.Pending); err != nil {
			return State{}, err
		}
	} else if err := json.Unmarshal([]byte(text), &record); err != nil || record.Current == "" {
		return State{}, errors.Join(errors.New("its format is unknown"), err)
	}
	state := State{Fields: map[string]string{}, Postings: record.Posted + "/" + record.Pending}
	state.flatten("state", []byte(record.Current))
	return state, nil
}
