package check

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"
)

// glimpsed is how many of a barrier's newest rows a look while the run goes on begins from: more than come between two looks.
const glimpsed = 2000

// Glimpse is a look, at one moment, at those of a region's branches in which something has just been done. What a barrier writes and
// what it is for are one commit, so that nothing that is under way looks odd.
type Glimpse struct {
	Region   string `json:"region"`
	At       int64  `json:"at"`
	Branches int    `json:"branches"`
	Odd      []Odd  `json:"odd,omitempty"`
}

// Odd is a branch that no history allows to be so.
type Odd struct {
	Gid    string            `json:"gid"`
	Branch string            `json:"branch"`
	Rows   map[string]string `json:"rows"` // op to reason
	State  string            `json:"state"`
	Why    string            `json:"why"`
}

// ReadGlimpse looks at a region's branches.
func ReadGlimpse(ctx context.Context, region, address, schema string, now func() int64) (Glimpse, error) {
	b := Book{Region: region}
	err := reading(ctx, address, func(tx *sql.Tx, kind string) (err error) {
		table := barrierTable(kind, schema)
		newest := "gid IN (SELECT gid FROM " + table + " WHERE id > (SELECT max(id) - " + strconv.Itoa(glimpsed) + " FROM " + table + "))"
		if b.Rows, err = barrierRows(tx, table+" WHERE "+newest); err != nil {
			return err
		}
		b.Transfers, err = transfers(tx, " WHERE "+newest)
		return err
	})
	g := Glimpse{Region: region, At: now()}
	if err != nil {
		return g, err
	}
	v := look(&Evidence{Books: []Book{b}})
	g.Branches = len(v.rows[0])
	for k, rows := range v.rows[0] {
		if state := states(v.transfers[0][k]); oddly(rows, state) != "" {
			g.Odd = append(g.Odd, Odd{k.gid, k.branch, rows, state, oddly(rows, state)})
		}
	}
	return g, nil
}

// states are those of a branch's transfers, of which there is one at most.
func states(all []Transfer) string {
	var out []string
	for _, t := range all {
		out = append(out, t.State)
	}
	return strings.Join(out, " ")
}

// oddly says what is wrong with a branch's rows, or nothing, by what one book has of it and at any time.
func oddly(rows map[string]string, state string) string {
	_, confirm := rows["confirm"]
	_, cancel := rows["cancel"]
	try, tried := rows["try"]
	switch {
	case confirm && cancel:
		return "confirmed and cancelled"
	case confirm && state != "posted":
		return "confirmed, but not posted"
	case !confirm && state == "posted":
		return "posted without a barrier row for the confirm"
	case cancel && try == "try" && state != "voided" && state != "":
		return "cancelled, but its hold was not voided"
	case cancel && !tried:
		return "cancelled without the barrier row that blocks a late try"
	case cancel && try == "cancel" && state != "":
		return "a try was accepted after its cancel"
	}
	return ""
}

// glimpses (I5, always) judges the looks while the run went on, but for a time in which drift was planted or a region rebuilt.
func (v *view) glimpses(r *Result) {
	for _, g := range v.Glimpses {
		if slices.ContainsFunc(v.Windows, func(w Window) bool {
			return (w.Drift || w.Erased == g.Region) && g.At >= w.Injected && g.At <= w.Healed
		}) {
			continue
		}
		r.Examined += g.Branches
		for _, o := range g.Odd {
			if v.asked[o.Gid] && !v.before[o.Gid] {
				r.bad("%s at %d ms: %s of %s had the barrier rows %v and was %q in the ledger: %s", g.Region, g.At/1e6, o.Branch, o.Gid, o.Rows, o.State, o.Why)
			}
		}
	}
}
