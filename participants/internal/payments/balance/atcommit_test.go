package balance

import (
	"context"
	"encoding/json"
	"strconv"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// slowConfirms commits a transaction at once if that is all its caller waits for. It confirms it after a later read has missed it.
type slowConfirms struct {
	*fixture
	unconfirmed *client.Tx
}

func (c *slowConfirms) Execute(ctx context.Context, tx client.Tx, until client.Until) (client.State, error) {
	if until != client.Decided {
		return c.fixture.Execute(ctx, tx, until)
	}
	c.onPayments(stall, 1)
	state, err := c.fixture.Execute(ctx, tx, until)
	if err == nil && !state.Ended() {
		state.Phase, state.DecidedAt, c.unconfirmed = apipb.Phase_PHASE_COMMITTING, time.Now().UnixMilli(), &tx
	}
	return state, err
}

func (c *slowConfirms) Get(ctx context.Context, gid string) (client.State, error) {
	tx := c.unconfirmed
	if tx == nil {
		return c.fixture.Get(ctx, gid)
	}
	c.unconfirmed = nil
	return c.fixture.Execute(ctx, *tx, client.Settled)
}

func TestStampedPaymentThatIsAnsweredAtItsCommitIsFoundPaid(t *testing.T) {
	f := newFixture(t)
	coordinator := &slowConfirms{fixture: f}
	f.service.coordinator, f.service.AnswerAtCommit = coordinator, true
	opened := len(f.commits)
	for number, query := range map[string]func(id, number string) (*payment.Payment, error){
		"1": func(id, _ string) (*payment.Payment, error) { return f.service.Get(t.Context(), id) },
		"2": func(id, _ string) (*payment.Payment, error) { return f.service.Ask(t.Context(), id) },
		"3": func(_, number string) (*payment.Payment, error) {
			return f.service.GetByOrderNo(t.Context(), "shop", number)
		},
	} {
		var answered payment.Payment
		answer := f.want(pay, order(number, "ann", 100), 200, `"paid"`)
		must(t, json.Unmarshal([]byte(answer), &answered))
		if coordinator.unconfirmed == nil {
			t.Fatal("the answer waited for the confirms")
		}
		if found, err := query(answered.ID, number); err != nil || found.State != payment.Paid {
			t.Fatalf("query %s found %+v (%v) after the answer paid", number, found, err)
		}
		f.want(pay, order(number, "ann", 100), 200, answer)
	}
	if n := len(f.commits) - opened; n != 3 {
		t.Errorf("three payments took %d transactions", n)
	}
	f.counted(300, 0, 7)
}

func TestStampedPaymentIsAnsweredAtItsCommitOnlyIfItSurvivesARegion(t *testing.T) {
	f := newFixture(t)
	coordinator := &slowConfirms{fixture: f}
	f.service.coordinator = coordinator
	for _, survives := range []bool{false, true} {
		f.edit = func(v *client.AccountValue) { v.Survives = survives }
		f.want(pay, order(strconv.FormatBool(survives), "ann", 500), 200, `"paid"`)
		if isEarly := coordinator.unconfirmed != nil; isEarly != survives {
			t.Fatalf("survives: %v; answered before the confirms: %v", survives, isEarly)
		}
	}
	brief, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	closing := statusRequest{Status: core.StatusClosed}
	closing.Kind, closing.ID = core.KindBuyer, "ann"
	if _, err := f.service.setStatus(brief, closing); !core.Retryable(err) {
		t.Errorf("closing the buyer whose last money is being confirmed: %v", err)
	}
	f.edit = nil // The mode ends.
	f.want(reverse, reversal("true", "v"), 200, `"state":"reversed","amount":500`)
}
