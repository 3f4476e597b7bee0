package replicated_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/region/posting"
)

// step is one call for the explored branch.
type step func(*exploration) error

// calling returns a step that repeats its call while the history is being read.
func calling(op string, change func(*barrier.Call)) step {
	return func(x *exploration) error {
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
			call := x.identity(x.gid("g"), op)
			change(call)
			err := x.p.Call(x.t.Context(), "/spend/"+op, call, x.record("g", 100, posting.Posted).Branch.Payload)
			if err == nil || branch.Status(err) != http.StatusTooEarly || time.Now().After(deadline) {
				return err
			}
		}
	}
}

func sending(purpose posting.Purpose) step {
	return func(x *exploration) error { return x.send(x.record("g", 100, posting.Posted), purpose) }
}

func settling(x *exploration) error {
	r := x.record("g", 100, posting.Posted)
	r.Apply, r.Branch.Confirm = "", "http://site/lockstep/settle"
	r.Epoch, r.AccountEpoch = 202, 202
	return x.send(r, posting.Finish)
}

func byClient(c *barrier.Call)     { c.Fence, c.Account = barrier.Fence{}, barrier.Fence{} }
func byOlderRelease(*barrier.Call) {}
func inRecovery(c *barrier.Call)   { c.Rerun = true }
func begunLater(c *barrier.Call)   { c.BegunMillis = begunMillis + time.Hour.Milliseconds() }

func TestNoSenderPostsABranchAgainAfterItsRowsAreLost(t *testing.T) {
	t.Parallel()
	rerun := func(c *barrier.Call) { inRecovery(c); begunLater(c) }
	clientsTry := calling("try", byClient)
	const atReplica = "an older release's delivery"
	senders := map[string][]step{
		"a rerun of Execute":            {calling("try", inRecovery), calling("confirm", begunLater)},
		"a client's rerun":              {clientsTry, calling("confirm", rerun)},
		"a rerun at a promoted account": {clientsTry, calling("apply", func(c *barrier.Call) { rerun(c); c.Resent = true })},
		"a client's try and a takeover": {clientsTry, sending(posting.Resend)},
		"a client's try and a repair":   {clientsTry, sending(posting.Overrule)},
		"a client's try and a settle":   {clientsTry, settling},
		"an older release's rerun":      {calling("try", byOlderRelease), calling("confirm", byOlderRelease)},
		"an older release's takeover":   {calling("hold", byOlderRelease), calling("apply", byOlderRelease)},
		atReplica:                       {calling("apply", byOlderRelease)},
	}
	limits := map[string][2]int64{"small": {100, 1000}, "read in the call": {0, 1000}, "read in the background": {0, 0}}
	test := func(t *testing.T, east, west *site) {
		east.epoch = 202 // All slots have had a failover.
		count := 0
		for name, steps := range senders {
			for size, limit := range limits {
				for _, x := range []exploration{
					{stored: "nothing"},
					{stored: "nothing", lostOthers: 1},
					{stored: "posted", lostEntry: true, lostRows: true},
					{stored: "posted", lostEntry: true, lostRows: true, lostOthers: 1},
				} {
					count++
					x.site, x.home, x.user = east, name != atReplica, fmt.Sprintf("{%s}case%d", tagOf(annSlot), count)
					if !x.home {
						x.site = west
					}
					if wrong := x.rerun(steps, limit); wrong != "" {
						t.Errorf("%s, %s, %s, others=%d: %s", name, size, x.stored, x.lostOthers, wrong)
					}
				}
			}
		}
	}
	t.Run("barrier rows", func(t *testing.T) { withHistory(t, test) })
	t.Run("outcome lines", func(t *testing.T) { withReplacedRows(t, test) })
}

// rerun returns what is wrong after the steps.
func (x *exploration) rerun(steps []step, limit [2]int64) string {
	x.accounts.SetReadLimits(100, 1000, 1000)
	x.prepare()
	x.accounts.SetReadLimits(limit[0], limit[1], 1000)
	var err error
	for i := 0; i < len(steps) && err == nil; i++ {
		err = steps[i](x)
	}
	mustStop := x.lostEntry && x.lostOthers > 0
	if got := x.balance(); (err != nil) != mustStop || x.isStopped() != mustStop || got.Spent != withPosting.Spent || !mustStop && got != withPosting {
		return fmt.Sprintf("the account has %+v, and is stopped: %v; error: %v", got, x.isStopped(), err)
	}
	return ""
}

func TestAPaymentOutsideARecoveryDoesNotWaitForTheHistory(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		earlier := east.identity("earlier", "confirm")
		earlier.BegunMillis = begunMillis
		east.do("earlier", 1, "try")
		must(t, east.p.Call(t.Context(), "/spend/confirm", earlier, payload(1)))
		east.accounts.SetReadLimits(0, 0, 0)
		for i, op := range []string{"confirm", "apply", "confirm", "apply"} { // A promoted account gets resent applies.
			try, end := east.identity(fmt.Sprint("g", i), "try"), east.identity(fmt.Sprint("g", i), op)
			if i >= 2 {
				byClient(try)
			}
			end.Fence.Epoch, end.Resent, end.BegunMillis = 202, op == "apply", time.Now().Add(time.Duration(i+1)*time.Hour).UnixMilli()
			must(t, east.p.Call(t.Context(), "/spend/try", try, payload(1)))
			must(t, east.p.Call(t.Context(), "/spend/"+op, end, payload(1)))
		}
		east.want(995, 0, 5)
		if east.accounts.HasNeededHistory(ann) {
			t.Error("a call has needed the history")
		}
	})
}

func TestAnOlderCoordinatorDoesNotPostAClientsRepeatedTry(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		for i, x := range []exploration{
			{stored: "nothing"},
			{stored: "posted", lostEntry: true, lostRows: true},
			{stored: "posted", lostEntry: true, lostRows: true, lostOthers: 1},
		} {
			x.site, x.home, x.user = east, true, fmt.Sprintf("{%s}case%d", tagOf(annSlot), i)
			if wrong := x.rerun([]step{calling("try", byClient), calling("confirm", byOlderRelease)}, [2]int64{100, 1000}); wrong != "" {
				t.Errorf("case %d: %s", i, wrong)
			}
		}
	})
}

func TestALateFirstAttemptDoesNotPostAClientsRepeatedTry(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, east, _ *site) {
		retry := calling("confirm", func(c *barrier.Call) { begunLater(c); c.Rerun = true })
		finish := func(x *exploration) error {
			r := x.record("g", 100, posting.Posted)
			r.Apply = ""
			return x.send(r, posting.Finish)
		}
		for i, overtake := range []step{retry, sending(posting.Overrule), finish} {
			x := &exploration{site: east, user: fmt.Sprintf("{%s}case%d", tagOf(annSlot), i), home: true, stored: "held", ahead: time.Hour}
			x.prepare()
			must(t, overtake(x))
			x.lose("g", true, true)
			must(t, calling("try", byClient)(x))
			must(t, calling("confirm", begunLater)(x))
			if x.balance() != withPosting {
				t.Errorf("case %d: the account has %+v", i, x.balance())
			}
		}
	})
}

func TestAFirstDeliveryRecognizesAnOlderReleasesApply(t *testing.T) {
	withReplacedRows(t, func(t *testing.T, _, west *site) {
		x := &exploration{site: west, user: "{" + tagOf(annSlot) + "}bob"}
		x.prepare()
		x.ahead = time.Since(time.UnixMilli(begunMillis)) + 30*time.Second // The earlier postings have lower labels.
		must(t, calling("apply", byOlderRelease)(x))
		x.lose("g", true, true)
		must(t, sending(posting.Replicate)(x))
		if x.balance() != withPosting {
			t.Errorf("the account has %+v", x.balance())
		}
	})
}
