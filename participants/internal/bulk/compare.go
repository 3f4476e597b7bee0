package bulk

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
)

// Compare reads the rows with the keys of some wanted ones, in a table with one text key. It returns the columns that differ,
// as TABLE.COLUMN, with the row's key if there are several rows. A missing row has no stored value.
func (t *Table) Compare(ctx context.Context, q Querier, wanted [][]any) (stored, expected map[string]any, _ error) {
	keys, found := make([]string, len(wanted)), map[string][]string{}
	for i, row := range wanted {
		keys[i] = fmt.Sprint(row[0])
	}
	err := Select(ctx, q, t, "SELECT "+strings.Join(t.Columns, ", ")+" FROM "+t.Name+" WHERE "+t.Columns[0]+" "+Keys, nil, keys, func(rows *sql.Rows) error {
		values, targets := make([]string, len(t.Columns)), make([]any, len(t.Columns))
		for i := range values {
			targets[i] = &values[i]
		}
		err := rows.Scan(targets...)
		found[values[0]] = values
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("read %d rows of %s: %w", len(keys), t.Name, err)
	}
	stored, expected = map[string]any{}, map[string]any{}
	for n, row := range wanted {
		values, ofRow := found[keys[n]], ""
		if values == nil {
			expected[t.Name+" (row "+keys[n]+")"] = "present"
		} else if len(wanted) > 1 {
			ofRow = " (" + keys[n] + ")"
		}
		for i, value := range values {
			if want := fmt.Sprint(row[i]); value != want {
				name := t.Name + "." + t.Columns[i] + ofRow
				stored[name], expected[name] = asJSON(value), asJSON(want)
			}
		}
	}
	return stored, expected, nil
}

// asJSON lets a comparison descend into a column that holds JSON.
func asJSON(text string) any {
	if json.Valid([]byte(text)) {
		return json.RawMessage(text)
	}
	return text
}
