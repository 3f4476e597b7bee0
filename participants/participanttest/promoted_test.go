package participanttest_test

import (
	"context"
	"database/sql"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/participanttest"
)

// holdingVault claims to track its holds, so the SDK leaves every apply to its Apply.
type holdingVault struct{ vault }

func (holdingVault) Held(context.Context, *sql.DB, []barrier.BranchKey) (map[barrier.BranchKey]branch.Held, error) {
	return nil, nil
}

func shift(from, to string) branch.Op[order] {
	return func(ctx context.Context, tx *sql.Tx, _ *barrier.Call, o order) error {
		_, err := tx.ExecContext(ctx, `UPDATE account SET minor = minor + CASE name WHEN ? THEN ? WHEN ? THEN ? ELSE 0 END`, from, -o.Amount, to, o.Amount)
		return err
	}
}

func TestParticipantsThatAreUnsafeAfterAFailoverFail(t *testing.T) {
	t.Parallel()
	reserve, post := shift("a", "held"), shift("a", "b")
	obeyPolicy := func(ctx context.Context, tx *sql.Tx, call *barrier.Call, o order) error {
		if call.Policy().Risk == barrier.RiskBlock {
			return barrier.ErrRefused
		}
		return reserve(ctx, tx, call, o)
	}
	for name, c := range map[string]struct {
		try, apply branch.Op[order]
		movable    branch.Movable
		noDebit    bool
		fails      []string
	}{
		"simple apply":          {try: obeyPolicy, apply: post, movable: vault{}},
		"apply ignores the try": {try: obeyPolicy, apply: post, movable: holdingVault{}, fails: []string{"a lost hold is recreated", "try and apply"}},
		"ignores the policy":    {try: reserve, apply: post, movable: vault{}, fails: []string{"a debit is refused"}},
		"declared as no debit":  {try: reserve, apply: post, movable: vault{}, noDebit: true},
		"no replicas":           {try: reserve, fails: []string{"across a release and an adoption", "an effect is applied", "a forced adoption promotes"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := bank(t)
			branch.HandleTCC(p, "own/pay", branch.TCC[order]{Try: c.try, Confirm: shift("held", "b"), Cancel: shift("held", "a"), Apply: c.apply})
			p.Move(c.movable)
			url := serve(t, p)
			target := targetOf(url + "/own")
			target.StateURL, target.RegionURL, target.Refused, target.NoDebit = url+"/state", url, nil, c.noDebit
			report, err := participanttest.Check(t.Context(), target)
			if err != nil {
				t.Fatal(err)
			}
			failed := slices.DeleteFunc(report.Findings, func(f participanttest.Finding) bool { return f.Verdict != participanttest.Fail })
			if !slices.EqualFunc(failed, c.fails, func(f participanttest.Finding, want string) bool { return strings.HasPrefix(f.Check, want) }) {
				t.Errorf("failed checks: %+v, want %q", failed, c.fails)
			}
		})
	}
}
