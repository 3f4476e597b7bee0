package journal

import (
	"errors"
	"math"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
	"github.com/lockstep-tx/lockstep/region/format"
)

func TestRowOfNewerFormatIsNeitherSkippedNorRepaired(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j, row := open(t, url), payments("p", 1)[0]
		marker, err := proto.Marshal(&recordpb.Closed{FormatVersion: 4})
		if err != nil {
			t.Fatal(err)
		}
		newer := row
		newer.Closed = slices.Concat(row.Closed, marker)
		mustAppend(t, j, newer)
		errs := map[string]error{}
		_, errs["Sound"] = j.Sound(t.Context(), &newer)
		_, _, errs["FinishedBetween"] = j.FinishedBetween(t.Context(), 0, math.MaxInt64, 10, func(*record.Tx, int) {})
		_, errs["Restore"] = j.Restore(t.Context(), &row)
		_, errs["Get after Restore"] = j.Get(t.Context(), row.Gid)
		for call, err := range errs {
			if !errors.Is(err, format.ErrNewer) {
				t.Errorf("%s: got %v, want ErrNewer", call, err)
			}
		}
	})
}

func TestNegativeSchemaVersionIsRefused(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		if _, err := open(t, url).all[0].write.ExecContext(t.Context(), "UPDATE lockstep_journal_version SET version = -version"); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(t.Context(), url); !errors.Is(err, format.ErrMarker) {
			t.Errorf("got %v, want ErrMarker", err)
		}
	})
}
