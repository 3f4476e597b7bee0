// The exploration is sequential, so the race detector would only multiply its time and memory.

//go:build !race

package books

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// job is one call of the Keeper: a round of booking, or the settlement of a cycle.
type job struct {
	region int
	cycle  string
}

const cycle1, cycle2, cycle3 = "2026-11-20", "2026-11-21", "2026-11-22"

// scenario has the jobs of two concurrent processes, and what may happen between any two of their calls.
// The second payment can always arrive, be replicated, or be lost with its region's disks.
type scenario struct {
	name      string
	processes [2][]job
	// restore is refused or unnoticed, if east's database may be backed up, restored and repaired.
	restore restoration
	// moves lets west become the home.
	moves bool
}

var scenarios = []scenario{
	{name: "two processes book", processes: [2][]job{{{}, {}}, {{}}}},
	{name: "two regions settle two cycles", processes: [2][]job{{{cycle: cycle1}}, {{region: west, cycle: cycle2}}}},
	{name: "the home moves", processes: [2][]job{{{}, {}}, {{region: west}}}, moves: true},
	{name: "a database is restored", processes: [2][]job{{{cycle: cycle1}, {}}}, restore: refused},
	{name: "a database is restored unnoticed", processes: [2][]job{{{}, {}}}, restore: unnoticed},
}

var largeScenarios = []scenario{
	{name: "two processes settle one cycle", processes: [2][]job{{{cycle: cycle1}}, {{cycle: cycle1}}}},
	{name: "a database is restored under two processes", processes: [2][]job{{{cycle: cycle1}}, {{}}}, restore: refused},
	{name: "a database is restored and the home moves", processes: [2][]job{{{}}, {{region: west}}}, restore: refused, moves: true},
	{name: "the home moves during two settlements", processes: [2][]job{{{cycle: cycle1}}, {{region: west, cycle: cycle1}}}, moves: true},
}

func TestEachPaymentIsBookedAndPaidOutOnceInEveryOrder(t *testing.T) { explore(t, scenarios, 1) }

func TestEachPaymentIsPaidOutOnceInLargerScenarios(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes 20 seconds")
	}
	explore(t, scenarios, 2)
	explore(t, largeScenarios, 1)
}

// explore allows some faults: a call that fails, a commit whose answer is lost, or a slow confirm.
func explore(t *testing.T, all []scenario, faults int) {
	c, err := settings.Parse(`{"zone":"UTC","channels":{}}`)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		t.Run(s.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // Relisting reads the real clock.
				e := &explorer{t: t, scenario: s, terms: &terms{c}, visited: map[world]bool{}, starts: map[job]*position{}}
				w := world{history: newHistory(nil), made: 1, faults: faults}
				w.catchUp(east)
				w.catchUp(west)
				e.visit(w)
				t.Logf("%d states", len(e.visited))
			})
		})
	}
}

// position is a job after some answers.
type position struct {
	job
	answers []answer
	// call is nil if the job has ended.
	call *call
	next map[answer]*position
}

type processState struct {
	begun int
	at    *position
}

type explorer struct {
	scenario
	t       *testing.T
	terms   *terms
	visited map[world]bool
	starts  map[job]*position
	path    []string
}

func (e *explorer) violate(format string, args ...any) {
	e.t.Fatalf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(e.path, "\n"))
}

// run runs a job until its first call without an answer. Its error is of no interest: the next round repeats the work.
func (e *explorer) run(j job, answers []answer) *position {
	p := &process{Store: &store.Store{Time: func() time.Time { return firstDay.AddDate(0, 0, 3) }}, terms: e.terms, region: j.region, answers: answers}
	if j.cycle == "" {
		_, _ = p.keeper().BookOnce(e.t.Context())
	} else {
		_, _ = p.keeper().SettleAll(e.t.Context(), SettlementRequest{Cycle: j.cycle, Merchant: merchant})
	}
	return &position{job: j, answers: answers, call: p.next, next: map[answer]*position{}}
}

func (e *explorer) start(j job) *position {
	if e.starts[j] == nil {
		e.starts[j] = e.run(j, nil)
	}
	return e.starts[j]
}

// after returns nil when the job has ended.
func (e *explorer) after(p *position, a answer) *position {
	if p.next[a] == nil {
		p.next[a] = e.run(p.job, append(slices.Clip(p.answers), a))
	}
	if p.next[a].call == nil {
		return nil
	}
	return p.next[a]
}

func (e *explorer) branch(w world, cost int, what string, change func(*world)) {
	if w.faults -= cost; w.faults < 0 {
		return
	}
	change(&w)
	e.path = append(e.path, what)
	e.visit(w)
	e.path = e.path[:len(e.path)-1]
}

func (e *explorer) visit(w world) {
	if e.visited[w] {
		return
	}
	e.visited[w] = true
	isQuiet := true
	for i, p := range w.processes {
		if p.at != nil || p.begun < len(e.processes[i]) {
			isQuiet = false
			e.moveProcess(w, i)
		}
	}
	e.movePayment(w)
	e.moveDatabases(w)
	if isQuiet {
		e.checkAtRest(w)
	}
}

func (e *explorer) moveProcess(w world, i int) {
	p := w.processes[i]
	if p.at == nil {
		p = processState{p.begun + 1, e.start(e.processes[i][p.begun])}
	}
	name, next := []string{"process 1 ", "process 2 "}[i]+p.at.call.name, p.at.call
	answered := func(cost int, how string, perform func(*world) answer) {
		e.branch(w, cost, name+how, func(w *world) { w.processes[i] = processState{p.begun, e.after(p.at, perform(w))} })
	}
	answered(0, "", next.perform)
	answered(1, ", which fails", func(*world) answer { return answer{err: store.ErrUnavailable} })
	if next.changes != nil {
		answered(1, ", whose answer is lost", func(w *world) answer { return answer{err: cmp.Or(next.perform(w).err, store.ErrUnavailable)} })
		answered(1, ", whose batch is confirmed late", func(w *world) answer { return answer{"null", w.commit(next.changes, true)} })
	}
}

func (e *explorer) movePayment(w world) {
	const second = 2
	switch isDurable := w.databases[west].orders&second != 0; {
	case w.made&second == 0 && w.guard(east) == nil:
		e.branch(w, 0, "the second payment is made in east", func(w *world) {
			w.made |= second
			w.databases[east].receive(second)
		})
	case w.made&second != 0 && w.lost == 0 && !isDurable:
		e.branch(w, 0, "the second payment is lost", func(w *world) {
			w.lost = second
			for _, db := range []*database{&w.databases[east], &w.backup} {
				db.orders, db.outbox = db.orders&^second, db.outbox&^second
			}
		})
	}
}

func (e *explorer) moveDatabases(w world) {
	isRestored := w.restoration == refused || w.restoration == unnoticed
	e.branch(w, 0, "west catches up", func(w *world) { w.catchUp(west) })
	if !isRestored {
		e.branch(w, 0, "east catches up", func(w *world) { w.catchUp(east) })
	}
	if e.moves && w.home == east {
		e.branch(w, 0, "west becomes the home", func(w *world) {
			w.catchUp(west)
			w.home = west
		})
		e.branch(w, 0, "west becomes the home, and lacks the first batch", func(w *world) {
			batches, had := w.history.batches(), w.databases[west].applied
			w.catchUp(west)
			w.databases[west].applied &^= batches & -batches &^ had
			w.home = west
		})
	}
	switch {
	case w.restoration == noBackup && e.restore != noBackup:
		e.branch(w, 0, "east is backed up", func(w *world) { w.backup, w.restoration = w.databases[east], backedUp })
	case w.restoration == backedUp:
		e.branch(w, 0, "east is restored", func(w *world) {
			w.databases[east], w.backup = w.backup, database{}
			w.restoration, w.wasUnnoticed = e.restore, e.restore == unnoticed
		})
	case isRestored:
		e.branch(w, 0, "east is repaired", func(w *world) {
			w.catchUp(east)
			w.restoration = repaired
		})
	}
}

// checkAtRest repairs and replicates everything, and settles a later cycle. The merchant must then have been paid for exactly
// the payments that exist. After an unnoticed restore, its book may instead be in doubt, which pays nothing.
func (e *explorer) checkAtRest(w world) {
	w.restoration = repaired
	w.catchUp(east)
	w.catchUp(west)
	for at := e.start(job{w.home, cycle3}); at != nil; {
		at = e.after(at, at.call.perform(&w))
	}
	var owed, paid int64
	for i, p := range payments {
		if (w.made &^ w.lost).has(i) {
			owed += p.Amount
		}
	}
	for _, c := range w.history.changes {
		if kind, _, _ := store.Split(c.Account); kind == store.KindSettlement {
			st, err := store.Decode[Settlement](store.Account{Record: *c.Write})
			if err != nil {
				e.t.Fatal(err)
			}
			for _, payout := range st.Payouts {
				paid += payout.Amount
			}
		}
	}
	book := w.documents(w.home)[store.BookAccount(merchant)]
	if isInDoubt := w.wasUnnoticed && book.Writes > book.Version; paid > owed || paid < owed && !isInDoubt {
		e.violate("the merchant was paid %d for payments of %d", paid, owed)
	}
}
