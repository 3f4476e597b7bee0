package check

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

func TestAnInvariantOnlyReadsSQLite(t *testing.T) {
	testQueries(t, "sqlite:"+filepath.Join(t.TempDir(), "cards.db"))
}

func testQueries(t *testing.T, address string) {
	db, _, err := sqldb.Open(t.Context(), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	for _, statement := range []string{
		"CREATE TABLE cards (id char(8), free decimal(10, 2), note text)",
		"INSERT INTO cards VALUES ('ann', 1.25, NULL), ('bob', 2.75, 'x'), ('cy', 3.75, 'x'), ('di', 4.75, 'x')",
	} {
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	for _, query := range []string{
		"DELETE FROM cards",
		"DELETE FROM cards RETURNING id",
		"DROP TABLE cards",
		"COMMIT; DELETE FROM cards",
		"SELECT id FROM cards; SELECT id FROM cards WHERE free < 0",
		"-- SELECT id FROM cards",
		"SELECT id FROM crads",
		"SELECT id FROM cards WHERE abs(-9223372036854775807 - 1) < 0",
	} {
		if rows, err := Query(t.Context(), address, query); err == nil {
			t.Errorf("%s ran, and returned %v", query, rows)
		}
	}
	for query, want := range map[string]string{
		"SELECT id FROM cards WHERE free < 0 -- debts":                                   "0 []",
		"SELECT * FROM cards WHERE id LIKE 'a%' AND '?;' <> '';\n":                       "1 [[ann 1.25 NULL]]",
		"WITH c AS (SELECT id FROM cards) SELECT a.id, b.id FROM c a, c b ORDER BY 1, 2": "16 [[ann ann] [ann bob] [ann cy] [ann di] [bob ann] [bob bob] [bob cy] [bob di] [cy ann] [cy bob]]",
	} {
		if rows, err := Query(t.Context(), address, query); err != nil || fmt.Sprint(rows.Count, rows.First) != want {
			t.Errorf("%s: got %v, %v, want %s", query, rows, err, want)
		}
	}
}
