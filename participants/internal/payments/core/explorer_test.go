package core

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"maps"
	"strings"
)

// This file visits every state of a scenario, depth first.

// scenario is what the clients send. Each request gets one pass, so a repeat is another entry.
type scenario struct {
	name string
	// before runs without faults, but a failover can still lose it.
	before  []Intent
	clients [2][]Intent
	// nowMS is the clients' time. Every transaction is decided at 1.
	nowMS int64
	// isLarge takes one fault off the bounds.
	isLarge bool
}

type clientState struct {
	// sent counts the passes that have begun. at is nil between them.
	sent int
	at   *position
	// isWaiting means that the coordinator has the transaction of the client's Execute.
	isWaiting bool
	// sawFailover means that the pass began after the failover.
	sawFailover bool
}

// transition is a row of the table in the reference.
type transition struct {
	from   State
	answer string
	to     State
}

type explorer struct {
	model
	scenario

	seed        maphash.Seed
	visited     map[uint64]struct{}
	starts      map[string]*position
	transitions map[transition]bool
	// path leads to the current world. violation ends the exploration.
	path      []move
	violation string
}

// move describes a change of the world, for a counterexample.
type move struct {
	what    string
	subject any
}

func (m move) String() string {
	switch subject := m.subject.(type) {
	case *body:
		kind, _, _ := strings.Cut(strings.SplitN(string(Encode(subject.op)), `,"`, 2)[1], `"`)
		return fmt.Sprintf("%s: %s %s", m.what, kind, subject.gid[len(subject.gid)-8:])
	case *position:
		if subject.body != nil {
			return move{fmt.Sprintf("%s, %s", m.what, subject.request.State), subject.body}.String()
		}
		return fmt.Sprintf("%s, %s: %T", m.what, subject.request.State, subject.request.intent)
	}
	return fmt.Sprint(m.what, " ", m.subject)
}

func (e *explorer) violate(format string, args ...any) {
	if e.violation != "" {
		return
	}
	e.violation = fmt.Sprintf(format, args...)
	for i, m := range e.path {
		e.violation += fmt.Sprintf("\n%3d. %s", i+1, m)
	}
}

func (e *explorer) run(faults int) {
	if e.isLarge {
		faults--
	}
	w := &world{progress: progress{faults: faults}}
	for i, intent := range e.before {
		if end := e.runAlone(w, e.start(fmt.Sprint("before ", i), intent, 1)); verdictOf(end) == open {
			e.violate("the setup has failed: %v", end.Err)
		}
	}
	e.visit(w)
}

// start returns the first position of an intent.
func (e *explorer) start(name string, intent Intent, nowMS int64) *position {
	return remembered(e.starts, name, func() *position {
		r, action := Begin(modelName, intent, nil)
		return e.positionOf(r, action, nowMS)
	})
}

// startOf gives each request its own time, so that two copies of a payment have different stamps.
func (e *explorer) startOf(client, n int) *position {
	return e.start(string([]byte{byte(client), byte(n)}), e.clients[client][n], e.nowMS+int64(requestNumber(client, n))+2)
}

func requestNumber(client, n int) int { return 8*client + n }

// step is Step. It also takes the reads that need no round trip.
func (e *explorer) step(p *position, key answerKey) *position {
	next := remembered(p.next, key, func() *position {
		answer := e.answer(p, key)
		r, action := Step(p.request, answer, p.nowMS)
		e.transitions[transition{p.request.State, describe(answer), r.State}] = true
		return e.positionOf(r, action, p.nowMS)
	})
	if read, ok := next.action.(Read); ok && len(read.IDs) == 0 {
		return e.step(next, answerKey{kind: Loaded})
	}
	return next
}

func describe(answer Answer) string {
	switch tx := answer.Transaction; {
	case answer.Kind != Found && answer.Kind != Executed:
		return string(answer.Kind)
	case tx.Committed():
		return string(answer.Kind) + ": committed"
	case tx.Aborted():
		return string(answer.Kind) + ": aborted"
	}
	return string(answer.Kind) + ": undecided"
}

// observe answers an action that changes nothing, or an Execute whose transaction has been submitted.
func (e *explorer) observe(w *world, p *position) answerKey {
	switch action := p.action.(type) {
	case Read:
		key := answerKey{kind: Loaded, stage: w.stage, blocked: w.policy == block}
		for i, id := range action.IDs {
			key.accounts[i] = e.read(w, id)
		}
		return key
	case Ask:
		key := answerKey{kind: Replied}
		for _, question := range action.Questions {
			key.text += e.answerQuestion(w, question) + "\n"
		}
		return key
	case LookUp:
		switch tx := w.find(action.Gid); {
		case tx == nil || tx.phase == unknown:
			return answerKey{kind: NotFound}
		case tx.phase == doubted:
			return answerKey{kind: InDoubt}
		default:
			return answerKey{kind: Found, phase: tx.phase, text: tx.reason, rebuilt: tx.rebuilt}
		}
	case Execute:
		tx := w.find(p.body.gid)
		if tx.phase == doubted || tx.rebuilt && w.stage >= recovered && tx.phase == committed && tx.isPartlyPosted() {
			return answerKey{kind: Failed}
		}
		return answerKey{kind: Executed, phase: tx.phase, text: tx.reason, rebuilt: tx.rebuilt, moves: tx.moves, asSent: tx.rebuilt || tx.payloads == p.body.payloads}
	}
	return answerKey{kind: Screened}
}

// runAlone runs one pass to its end, without faults.
func (e *explorer) runAlone(w *world, p *position) Finish {
	for {
		if end, finished := p.action.(Finish); finished {
			return end
		}
		if p.body != nil {
			if tx := e.submit(w, p.body); tx.phase == trying {
				e.end(w, tx, false)
			}
		}
		p = e.step(p, e.observe(w, p))
	}
}

// deliver gives a client the answer to its action.
func (e *explorer) deliver(w *world, client int, key answerKey) {
	c := &w.clients[client]
	c.at, c.isWaiting = e.step(c.at, key), false
	end, finished := c.at.action.(Finish)
	if !finished {
		return
	}
	switch bit := uint16(1) << requestNumber(client, c.sent-1); verdictOf(end) {
	case succeeded:
		w.toldPaid |= bit
	case refused:
		w.toldRefused |= bit
	}
	*c = clientState{sent: c.sent}
}

// branch visits the world that a change leads to. cost is 1 for a fault. change may find that it cannot happen yet.
func (e *explorer) branch(w *world, cost int, m move, change func(*world) (possible bool)) bool {
	if w.faults < cost || e.violation != "" {
		return false
	}
	next := w.clone()
	next.faults -= cost
	e.path = append(e.path, m)
	defer func() { e.path = e.path[:len(e.path)-1] }()
	if !change(next) {
		return false
	}
	for i := range next.clients { // A client gets its answer as soon as there is one. A lost answer is a fault.
		if c := next.clients[i]; c.isWaiting {
			if tx := next.find(c.at.body.gid); tx.hasEnded() || tx.phase == doubted || tx.phase == aborting {
				e.deliver(next, i, e.observe(next, c.at))
			}
		}
	}
	e.visit(next)
	return true
}

// always is for a change that is always possible.
func always(change func(*world)) func(*world) bool {
	return func(w *world) bool {
		change(w)
		return true
	}
}

func (e *explorer) visit(w *world) {
	fingerprint := w.fingerprint(e.seed)
	if _, seen := e.visited[fingerprint]; seen {
		return
	}
	e.visited[fingerprint] = struct{}{}
	e.checkAlways(w)
	isQuiet := true
	for i, c := range w.clients {
		if c.at != nil || c.sent < len(e.clients[i]) {
			isQuiet = false
			e.moveClient(w, i)
		}
	}
	for i, tx := range w.transactions {
		isQuiet = isQuiet && !tx.stopsRecovery() && tx.phase != trying && tx.phase != committing
		e.moveTransaction(w, i)
	}
	switch w.stage {
	case healthy:
		e.moveToFailover(w)
	case recovered:
		if w.clients[0].at != nil || w.clients[1].at != nil { // Only a pass that spans the move can notice it.
			e.branch(w, 0, move{"the slots return", "to east"}, e.failBack)
		}
	case failedOver:
		e.branch(w, 0, move{"east returns", "with its disks"}, always(e.returnWithDisks))
		if !e.branch(w, 0, move{"east returns", "without its disks"}, e.recoverWithoutDisks) && isQuiet {
			e.violate("the recovery without disks cannot finish")
		}
	}
	if isQuiet && w.stage != failedOver {
		e.checkAtRest(w.clone())
	}
}

var clientNames = [2]string{"client 1", "client 2"}

func (e *explorer) moveClient(w *world, i int) {
	c, name := w.clients[i], clientNames[i]
	if c.at == nil {
		c = clientState{sent: c.sent + 1, at: e.startOf(i, c.sent), sawFailover: w.stage != healthy}
	}
	answer := func(cost int, what string, key answerKey) {
		e.branch(w, cost, move{name + what, c.at}, always(func(w *world) {
			w.clients[i] = c
			e.deliver(w, i, key)
		}))
	}
	answer(1, " gets an error", answerKey{kind: Failed})
	switch _, isScreen := c.at.action.(Screen); {
	case c.isWaiting:
		cost := 1
		if w.find(c.at.body.gid).phase == committing { // The slow confirm was the fault.
			cost = 0
		}
		key := e.observe(w, c.at)
		answer(cost, " stops waiting", key)
		if key.atCommit = key.phase == committing && c.at.action.(Execute).MayAnswerAtCommit; key.atCommit {
			answer(0, " is answered at the commit", key)
		}
	case c.at.body != nil && c.at.body.op.Receipt != nil: // A receipt has no amounts to hold, so it takes one move.
		for cost, what := range []string{"", " meets a timeout"} {
			e.branch(w, cost, move{name + what, c.at}, always(func(w *world) {
				if tx := e.submit(w, c.at.body); tx.phase == trying {
					e.end(w, tx, cost > 0 && tx.posted == 0)
				}
				w.clients[i] = c
				e.deliver(w, i, e.observe(w, c.at))
			}))
		}
	case c.at.body != nil && e.refusesEpoch(w, c.at):
		answer(0, " has an old epoch", answerKey{kind: Failed})
	case c.at.body != nil:
		e.branch(w, 0, move{name, c.at}, always(func(w *world) {
			e.checkSubmission(w, c)
			c := c
			c.isWaiting = true
			w.clients[i] = c
			e.submit(w, c.at.body)
		}))
	case isScreen:
		answer(1, " is denied", answerKey{kind: Screened, text: "risk_denied"})
		fallthrough
	default:
		answer(0, "", e.observe(w, c.at))
	}
}

func (e *explorer) moveTransaction(w *world, i int) {
	tx := w.transactions[i]
	change := func(cost int, what string, f func(*world, *transaction)) {
		e.branch(w, cost, move{what, tx.body}, always(func(w *world) { f(w, &w.transactions[i]) }))
	}
	switch tx.phase {
	case trying:
		change(0, "ends", func(w *world, tx *transaction) { e.end(w, tx, false) })
		change(1, "times out", func(w *world, tx *transaction) { e.end(w, tx, true) })
		if tx.reason != "" {
			return
		}
		for which, what := range []string{"commits, and confirms nothing yet", "commits, and confirms only its log", "commits, and confirms all but its log"} {
			change(1, what, func(w *world, tx *transaction) {
				e.decide(w, tx, committing)
				e.post(w, tx, []branchSet{0, 1, tx.all() &^ 1}[which])
			})
		}
	case committing:
		change(0, "confirms the rest", e.commit)
	case doubted:
		change(0, "an operator aborts", func(w *world, tx *transaction) { e.abort(w, tx, operatorsGuess) })
		if tx.unreplicated != nil {
			change(0, "an operator commits, with proof", e.commitKnownBranches)
		}
	}
}

// moveToFailover tries each policy with each number of replicated decisions in each of east's slots.
func (e *explorer) moveToFailover(w *world) {
	cuts := []map[int]uint8{{}}
	for _, tx := range w.transactions {
		if tx.position == 0 {
			continue
		}
		for _, cut := range cuts {
			if cut[tx.slot] == 0 {
				longer := maps.Clone(cut)
				longer[tx.slot] = tx.position
				cuts = append(cuts, longer)
			}
		}
	}
	for _, p := range []policy{block, allow, limit} {
		for _, cut := range cuts {
			e.branch(w, 0, move{"east fails over under " + string(p) + "; replicated decisions by slot:", cut}, always(func(w *world) {
				e.failOver(w, p, cut)
				for i, c := range w.clients {
					if c.isWaiting && e.startsInEast(c.at.body.payer) {
						e.deliver(w, i, answerKey{kind: Failed})
					}
				}
			}))
		}
	}
}

// recoverWithoutDisks is lockstep region recover --disks-lost. It stops while a transaction is in doubt or cannot be replayed.
func (e *explorer) recoverWithoutDisks(w *world) (finished bool) {
	for _, tx := range w.transactions {
		if tx.stopsRecovery() {
			return false
		}
	}
	for i := range w.transactions {
		if tx := w.transactions[i]; tx.posted.has(0) && tx.isPartlyPosted() && (tx.phase == unknown || tx.rebuilt) && !e.replay(w, tx.body) {
			return false
		}
	}
	for i := range w.transactions {
		tx := &w.transactions[i]
		tx.unreplicated = nil
		if tx.phase == doubted {
			e.abort(w, tx, cmp.Or(tx.reason, "the failed region was given up"))
		}
	}
	w.disksLost = true
	w.endRecovery()
	return true
}

// replay follows the runbook: if an account would refuse the transaction, the operator funds it.
func (e *explorer) replay(w *world, b *body) (done bool) {
	start := e.start("replay "+b.gid, Replay{Account: b.op.Account, Gid: b.gid}, 2)
	end := e.runAlone(w, start)
	if verdictOf(end) == refused {
		e.runAlone(w, e.start("funding", Deposit(KindBuyer, "ann", "funding", openingBalance), 2))
		end = e.runAlone(w, start)
	}
	if end.Err == nil && w.find(b.gid).isPartlyPosted() {
		e.violate("a replay has succeeded, but %s", move{"a branch is missing", b})
	}
	return end.Err == nil
}
