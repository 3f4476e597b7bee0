package engine

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func twoSteps(durability txn.Durability) txn.Spec {
	return txn.Spec{Mode: txn.ModeSaga, Opt: txn.Options{Durability: durability, RetryInterval: time.Hour}, Branches: []txn.Branch{
		{ID: "01", Try: "http://pay", Cancel: "http://refund"}, {ID: "02", Try: "http://ship", After: []int{0}},
	}}
}

// storedSaga is a saga as the store has it after its submit at time 1.
func storedSaga(t *testing.T, gid txn.Gid, durability txn.Durability, keptEpoch uint64) *record.Tx {
	t.Helper()
	state, _, err := txn.Step(txn.State{Gid: gid}, txn.Submit{At: 1, Epoch: 101, Spec: twoSteps(durability)})
	if err != nil {
		t.Fatal(err)
	}
	return &record.Tx{State: txn.Reloaded(state), KeptEpoch: keptEpoch}
}

func reload(c *Core, at int64, txs ...*record.Tx) {
	c.Hold(at, Claim{Slot: slot.Of("g"), Term: 2, Epoch: 201}, txs)
}

// keepAll answers the writes to the arbiter and the store, and returns the calls and the number of open records.
func keepAll(c *Core) (calls []*Call, openWrites int) {
	for range 3 {
		out := writeAll(c)
		calls = append(calls, out.Calls...)
		for _, d := range out.Decisions {
			stands := d.Body
			if d.OpenVersion > 0 {
				stands, openWrites = nil, openWrites+1
			}
			c.Arbitrated(1, d, stands)
		}
	}
	return calls, openWrites
}

func TestAWaitingSagaWritesNothingToTheArbiter(t *testing.T) {
	t.Parallel()
	c := strictCore()
	c.Ask(1, Request{Gid: "g", Event: txn.Submit{Spec: twoSteps(txn.Regional)}, Want: WantAccepted})
	calls, writes := keepAll(c)
	if len(calls) != 1 || writes != 1 {
		t.Fatalf("the submit made %d calls and %d writes", len(calls), writes)
	}
	c.Replied(2, CallResult{Call: calls[0], Outcome: txn.Ongoing})
	c.Flush(10_000)
	if _, writes := keepAll(c); writes != 0 {
		t.Errorf("a retry made %d writes", writes)
	}
}

func TestAReloadedSagaLearnsOfAStoredAbortBeforeItSendsAStep(t *testing.T) {
	t.Parallel()
	saga := storedSaga(t, "g", txn.Global, 101)
	inFlight, _, _ := txn.Step(saga.State, txn.Tick{At: 2, Epoch: 101})
	refused, _, _ := txn.Step(inFlight, txn.Reply{At: 3, Epoch: 101, Branch: "01", Op: txn.OpAction, Attempt: 2, Outcome: txn.Refused})
	abort := &record.Tx{State: refused}
	if err := abort.Close(); err != nil {
		t.Fatal(err)
	}
	c := strictCore()
	reload(c, 5, saga)
	c.Expire(5)
	if calls := c.Drain().Calls; len(calls) > 0 {
		t.Fatalf("it sent %s at once", calls[0].URL)
	}
	c.Arbitrated(5, writeAll(c).Decisions[0], abort.Closed)
	c.Expire(5)
	if calls, _ := keepAll(c); len(calls) != 1 || calls[0].URL != "http://refund" {
		t.Errorf("it sent %+v, want the refund", calls)
	}
}

func TestPastTheLimitNewSagasAreRefusedAndRunningOnesContinue(t *testing.T) {
	t.Parallel()
	c := strictCore()
	c.lim.OpenBytesMax = slot.Count * 2 * openBytesMin
	submit := func(gid txn.Gid, spec txn.Spec) error {
		asked := c.Ask(1, Request{Gid: gid, Event: txn.Submit{Spec: spec}, Want: WantAccepted})
		keepAll(c)
		_, _, err := asked.Answer()
		return err
	}
	c.Ask(1, Request{Gid: "g", Event: txn.Submit{Spec: twoSteps(txn.Global)}, Want: WantAccepted})
	calls, _ := keepAll(c)
	message := txn.Spec{Mode: txn.ModeMsg, Branches: []txn.Branch{{ID: "01", Confirm: "http://mail"}}}
	if err := errors.Join(submit("{g}2", twoSteps(txn.Global)), submit("{g}message", message), submit("{g}2", twoSteps(txn.Global))); err != nil {
		t.Fatal(err)
	}
	if err := submit("{g}3", twoSteps(txn.Global)); !errors.Is(err, ErrOverloaded) {
		t.Fatalf("the third saga: %v", err)
	}
	for range 2 {
		c.Replied(2, CallResult{Call: calls[0], Outcome: txn.Done})
		calls, _ = keepAll(c)
	}
	if err := submit("{g}3", twoSteps(txn.Global)); err != nil {
		t.Errorf("after the first has committed: %v", err)
	}
}

func TestTheModeStoresSagasFromBeforeTheSwitchOrARestore(t *testing.T) {
	t.Parallel()
	for name, saga := range map[string]*record.Tx{"regional": storedSaga(t, "g", txn.Regional, 0), "before a restore": storedSaga(t, "g", txn.Global, 101)} {
		c := strictCore()
		reload(c, 1, saga)
		e := c.slots[slot.Of("g")].txs["g"]
		c.protectOpen(1, 201)
		c.Arbitrated(1, writeAll(c).Decisions[0], nil)
		if c.isProtected(e) {
			t.Errorf("%s: it is protected before the store has it", name)
		}
		keepAll(c)
		c.protectOpen(1, 201)
		if _, writes := keepAll(c); !c.isProtected(e) || writes != 0 {
			t.Errorf("%s: protected: %v, after %d more writes", name, c.isProtected(e), writes)
		}
	}
}

func TestAReturnedSagaIsResumedAndHoldsNoRegionUp(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		isInDoubt, staysInDoubt bool
		returnedEpoch           uint64
	}{
		"running":                       {returnedEpoch: 102},
		"in doubt":                      {isInDoubt: true, returnedEpoch: 102},
		"in doubt since a later loss":   {isInDoubt: true, staysInDoubt: true, returnedEpoch: 101},
		"running since an earlier loss": {returnedEpoch: 101},
	} {
		c, here := strictCore(), storedSaga(t, "g", txn.Global, 102)
		here.State.InDoubt = tc.isInDoubt
		reload(c, 1, here)
		asked := c.Ask(1, Request{Gid: "g", Event: Returned{Tx: *storedSaga(t, "g", txn.Global, tc.returnedEpoch)}, Want: WantAccepted})
		keepAll(c)
		reply, isAnswered, err := asked.Answer()
		if !isAnswered || err != nil || reply.State.Phase != txn.PhaseRunning || reply.State.InDoubt != tc.staysInDoubt {
			t.Errorf("%s: answered %v, %s, in doubt %v, %v", name, isAnswered, reply.State.Phase, reply.State.InDoubt, err)
		}
	}
}

func TestManyReloadedSagasAreNotDueAtOnce(t *testing.T) {
	t.Parallel()
	const count, now = 3000, 600_000
	var sagas []*record.Tx
	for i := range count {
		sagas = append(sagas, storedSaga(t, txn.Gid(fmt.Sprint("{g}", i)), txn.Global, 101))
	}
	c := strictCore()
	reload(c, now, sagas...)
	if soon, inTheEnd := len(c.Due(now+1000)), len(c.Due(now+time.Hour.Milliseconds())); soon < 1000 || soon > 1100 || inTheEnd != count {
		t.Errorf("%d are due within a second, and %d within their retry interval", soon, inTheEnd)
	}
}

func TestAnImportBecomesGlobalAndIsStoredBeforeItsNextStep(t *testing.T) {
	t.Parallel()
	c, imported := strictCore(), storedSaga(t, "g", txn.Regional, 0)
	imported.State.Branches[0].Try = ""
	asked := c.Ask(1, Request{Gid: "g", Event: Adopt{Tx: *imported}, Want: WantAccepted})
	_, writes := keepAll(c)
	if reply, _, err := asked.Answer(); err != nil || writes != 1 || reply.State.Opt.Durability != txn.Global {
		t.Fatalf("%d writes, %s, %v", writes, reply.State.Opt.Durability, err)
	}
	c.Expire(5000)
	if calls, writes := keepAll(c); len(calls) != 1 || writes != 1 {
		t.Errorf("the step after an empty one: %d calls and %d writes", len(calls), writes)
	}
}

type silentRegions struct {
	Regions
	isSilent bool
}

func (r *silentRegions) IsArbiterSilent() bool { return r.isSilent }

type startedCalls []*Call

func (s *startedCalls) Start(c *Call, _ func(CallResult)) { *s = append(*s, c) }

func TestNoStepIsSentWhileTheArbiterIsSilent(t *testing.T) {
	t.Parallel()
	c, started, regions := strictCore(), &startedCalls{}, &silentRegions{isSilent: true}
	c.Ask(1, Request{Gid: "g", Event: txn.Submit{Spec: twoSteps(txn.Global)}, Want: WantAccepted})
	calls, _ := keepAll(c)
	r := &Runner{regions: regions, invoker: started}
	r.startCall(calls[0])
	r.startCall(&Call{Op: txn.OpConfirm})
	if len(*started) != 1 || len(r.inbox.queue) != 1 {
		t.Fatalf("%d calls were sent and %d deferred, want only the confirm sent", len(*started), len(r.inbox.queue))
	}
	regions.isSilent = false
	if r.startCall(calls[0]); len(*started) != 2 {
		t.Error("the step is not sent once the arbiter answers")
	}
}

func TestAnOperatorsCommitOfASagaInDoubtRunsItsRemainingSteps(t *testing.T) {
	t.Parallel()
	c, saga := strictCore(), storedSaga(t, "g", txn.Global, 101)
	saga.State.InDoubt, saga.State.Opt.Timeout, saga.State.Branches[1].Cancel = true, time.Millisecond, "http://recall"
	reload(c, 5, saga)
	c.Ask(5, Request{Gid: "g", Event: txn.Resolve{Commit: true, ByOperator: true, Reason: "checked"}, Want: WantAccepted})
	calls, _ := keepAll(c)
	if len(calls) != 1 || calls[0].URL != "http://pay" {
		t.Fatalf("it sent %+v, want its first step", calls)
	}
	c.Replied(6, CallResult{Call: calls[0], Outcome: txn.Refused})
	if calls, _ := keepAll(c); len(calls) != 1 || calls[0].URL != "http://recall" {
		t.Errorf("it sent %+v, want the compensation of a step that a stale record may lack", calls)
	}
}

func TestASagaThatWaitsInItsCompensationDoesNotDelayTheMode(t *testing.T) {
	t.Parallel()
	c, saga := strictCore(), storedSaga(t, "g", txn.Regional, 0)
	saga.State.Phase, saga.State.DecidedAt, saga.Decision.Seq = txn.PhaseAborting, 2, 1
	if err := saga.Close(); err != nil {
		t.Fatal(err)
	}
	reload(c, 5, saga)
	e := c.slots[slot.Of("g")].txs["g"]
	c.protectOpen(5, 0)
	decisions := c.Drain().Decisions
	if len(decisions) != 1 || c.isProtected(e) {
		t.Fatalf("%d decisions were sent, and it is protected: %v", len(decisions), c.isProtected(e))
	}
	if c.Arbitrated(5, decisions[0], saga.Closed); !c.isProtected(e) {
		t.Error("it is not protected once the arbiter has its decision")
	}
}

func TestEarlierSagasDoNotFillTheArbiter(t *testing.T) {
	t.Parallel()
	c := strictCore()
	c.lim.OpenBytesMax = slot.Count * openBytesMin
	reload(c, 1, storedSaga(t, "{g}1", txn.Regional, 0), storedSaga(t, "{g}2", txn.Regional, 0))
	c.protectOpen(1, 0)
	if _, writes := keepAll(c); writes != 1 {
		t.Errorf("%d sagas were stored, and the limit is one", writes)
	}
}

func TestASilentArbiterGetsABoundedNumberOfReloadedSagas(t *testing.T) {
	t.Parallel()
	var sagas []*record.Tx
	for i := range 3000 {
		sagas = append(sagas, storedSaga(t, txn.Gid(fmt.Sprint("{g}", i)), txn.Global, 101))
	}
	c := strictCore()
	reload(c, 1, sagas...)
	for at, want := range []int{2000, 0} {
		c.Expire(int64(1 + at*5000))
		if sent := len(writeAll(c).Decisions); sent != want {
			t.Errorf("round %d has sent %d, want %d", at, sent, want)
		}
	}
}

func TestAnActionIsNotSentAfterTheAbortThatOvertookIt(t *testing.T) {
	t.Parallel()
	c, spec, started := strictCore(), twoSteps(txn.Global), &startedCalls{}
	spec.Opt.Timeout = time.Second
	c.Ask(1, Request{Gid: "g", Event: txn.Submit{Spec: spec}, Want: WantAccepted})
	begin := writeAll(c).Decisions[0]
	c.Expire(5000)
	c.Arbitrated(5000, begin, nil)
	calls, _ := keepAll(c)
	if (&Runner{invoker: started}).startCall(calls[0]); calls[0].Op != txn.OpAction || len(*started) != 0 {
		t.Errorf("%s was sent: %v", calls[0].Op, len(*started) != 0)
	}
}

func TestOnlyAnUpgradedDeploymentTakesImportsAndGlobalSubmits(t *testing.T) {
	t.Parallel()
	prepared, message := storedSaga(t, "g", txn.Regional, 0), record.Tx{State: txn.State{Mode: txn.ModeMsg, Phase: txn.PhasePrepared}}
	prepared.State.Phase = txn.PhasePrepared
	for gid, event := range map[txn.Gid]txn.Event{"g": txn.Submit{Spec: twoSteps(txn.Global)}, "{g}new": Adopt{Tx: message}} {
		c := strictCore()
		c.open.checkFormat = func() error { return errors.New("an older format") }
		reload(c, 1, prepared)
		asked := c.Ask(1, Request{Gid: gid, Event: event, Want: WantAccepted})
		keepAll(c)
		if _, _, err := asked.Answer(); err == nil || !strings.Contains(err.Error(), "an older format") {
			t.Errorf("%T: %v", event, err)
		}
	}
}

func TestAPackedSagaIsReadListedAndHandedOverWhole(t *testing.T) {
	t.Parallel()
	c, saga := strictCore(), storedSaga(t, "g", txn.Global, 101)
	c.packing.fromLive = 0
	reload(c, 1, saga)
	c.Expire(1)
	calls, _ := keepAll(c)
	e := c.slots[slot.Of("g")].txs["g"]
	e.tx.State.Branches[0].One.Fails = StuckFails
	c.Replied(2, CallResult{Call: calls[0], Outcome: txn.Unknown, Text: "refused the connection"})
	before := e.reply()
	c.Flush(1000)
	keepAll(c)
	stuck, _, summary := c.troubled(1000)
	if e.packed == nil || stuck != 1 || summary.Oldest[0].Error != "refused the connection" {
		t.Fatalf("packed: %v; %d are stuck: %+v", e.packed != nil, stuck, summary)
	}
	if after, _, _ := c.Ask(1000, Request{Gid: "g"}).Answer(); !reflect.DeepEqual(after, before) {
		t.Errorf("it reads as\n%+v, and was\n%+v", after, before)
	}
	c.Still(slot.Of("g"))
	_, live, err := c.Leaving(slot.Of("g"))
	if err != nil {
		t.Fatal(err)
	}
	if carried, err := record.Decode(live[0].value); err != nil || len(carried.State.Branches) != 2 || carried.KeptEpoch != 201 {
		t.Errorf("it leaves as %+v, %v", carried, err)
	}
}

type firstRegion struct{ Regions }

func (firstRegion) Index() int { return 1 }

func TestOnlyACompleteFailoverLetsAReturnedRegionDropItsSagas(t *testing.T) {
	t.Parallel()
	r, complete := &Runner{regions: firstRegion{}}, slot.Owner{Epoch: 202, Strict: true, Lost: 101, Risk: slot.Risk{Complete: true}}
	incomplete, givenUp := slot.Owner{Epoch: 202, Strict: true, Lost: 101}, slot.Owner{Epoch: 202, Strict: true}
	global, regional := storedSaga(t, "g", txn.Global, 101), storedSaga(t, "g", txn.Regional, 0)
	got := []bool{r.isResumedByOwner(complete, global), r.isResumedByOwner(complete, regional), r.isResumedByOwner(incomplete, global), r.isResumedByOwner(givenUp, global)}
	if want := []bool{true, false, false, false}; !reflect.DeepEqual(got, want) {
		t.Errorf("dropped: %v, want %v", got, want)
	}
}

// dueCalls returns the calls that are due, including those that need no write first.
func dueCalls(c *Core, at int64) []*Call {
	c.endDoubts(at)
	c.Expire(at)
	atOnce := c.Drain().Calls
	afterWrites, _ := keepAll(c)
	return append(atOnce, afterWrites...)
}

// recoveringCore has a slot whose failed region has yet to hand it back, until the returned function is called.
func recoveringCore() (_ *Core, endRecovery func(at int64) []*Call) {
	c, isRecovering := strictCore(), true
	c.recovering = func(int) bool { return isRecovering }
	return c, func(at int64) []*Call {
		isRecovering = false
		return dueCalls(c, at)
	}
}

func TestASagaInDoubtResumesAfterTheRecoveryUnlessItIsFromBeforeARestore(t *testing.T) {
	t.Parallel()
	for keptEpoch, wantCalls := range map[uint64]int{101: 1, 0: 0} {
		c, endRecovery := recoveringCore()
		saga := storedSaga(t, "g", txn.Global, keptEpoch)
		saga.State.InDoubt = true
		reload(c, 5, saga)
		if calls := dueCalls(c, 5); len(calls) > 0 {
			t.Fatalf("it sent %s during the recovery", calls[0].URL)
		}
		if calls := endRecovery(6); len(calls) != wantCalls {
			t.Errorf("kept in epoch %d, it made %d calls, want %d", keptEpoch, len(calls), wantCalls)
		}
	}
}

func TestAReturnedSagaIsNotRefundedAfterARestoreOfTheArbiter(t *testing.T) {
	t.Parallel()
	outdated := storedSaga(t, "g", txn.Global, 0)
	outdated.State.InDoubt = true
	for name, restored := range map[string][]*record.Tx{"the backup has it": {outdated}, "the backup lacks it": nil} {
		c, endRecovery := recoveringCore()
		reload(c, 5, restored...)
		shipping := storedSaga(t, "g", txn.Global, 101)
		shipping.State.Branches[0].One.Status, shipping.State.Opt.Timeout = txn.OpDone, time.Millisecond
		asked := c.Ask(5, Request{Gid: "g", Event: Returned{Tx: *shipping}, Want: WantAccepted})
		calls, _ := keepAll(c)
		calls = append(calls, dueCalls(c, 5)...)
		if reply, isAnswered, err := asked.Answer(); !isAnswered || err != nil || !reply.State.InDoubt || len(calls) > 0 {
			t.Fatalf("%s: answered %v, %s, %v, with %d calls", name, isAnswered, reply.State.Phase, err, len(calls))
		}
		c.slots[slot.Of("g")].withheld = true // Another transaction makes the end of the recovery examine the slot.
		if calls := endRecovery(6); len(calls) > 0 {
			t.Fatalf("%s: it sent %s without an operator", name, calls[0].URL)
		}
		c.Ask(7, Request{Gid: "g", Event: txn.Resolve{Commit: true, ByOperator: true, Reason: "checked"}, Want: WantAccepted})
		if calls, writes := keepAll(c); writes != 1 || len(calls) != 1 || calls[0].URL != "http://ship" {
			t.Errorf("%s: it sent %+v, want its last step", name, calls)
		}
	}
}

func TestASearchFindsAPackedSagaByItsAccount(t *testing.T) {
	t.Parallel()
	c, saga := strictCore(), storedSaga(t, "g", txn.Global, 101)
	c.packing.fromLive = 0
	saga.State.Branches[1].Account = "alice"
	reload(c, 1, saga)
	c.Expire(1)
	calls, _ := keepAll(c)
	c.Replied(2, CallResult{Call: calls[0], Outcome: txn.Ongoing})
	c.Flush(1000)
	keepAll(c)
	e := c.slots[slot.Of("g")].txs["g"]
	if search := (txn.Search{Account: "alice"}); e.packed == nil || !search.Matches(&e.tx.State) {
		t.Errorf("packed: %v; it has kept %+v", e.packed != nil, e.tx.State.Branches)
	}
}
