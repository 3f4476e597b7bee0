package core

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
)

// This file is a model of two regions, east and west, as the payment service sees them. It follows ADR 9 and docs/manual-failover.md.
// The accounts change only through the real branches. Requests are decided only by the real Step.
//
// It leaves out what the coordinator's own simulator covers. A transaction's tries run together, and so do a request's reads.
// Only east fails, once. Its slots return after its recovery. The coordinators forget nothing.

// phase is a transaction's state at the coordinator that owns its slot now.
type phase uint8

const (
	unknown phase = iota // never submitted, or lost in the failover
	trying
	committing
	committed
	aborting // permanently, because a posted branch refuses its cancel
	aborted
	doubted
)

// branchSet has one bit for each branch of a transaction.
type branchSet uint8

func (s branchSet) has(i int) bool { return s&(1<<i) != 0 }

// transaction is a coordinator's record together with the participants' barrier rows.
type transaction struct {
	*body
	phase phase
	// reason is why a try was refused, or why the transaction has aborted. byPromoted means that a promoted replica refused it.
	reason     string
	byPromoted bool

	tried, posted, cancelled branchSet
	// position orders the decisions of one of east's slots, which are replicated in that order.
	position uint8
	// rebuilt means that the record was made from the participants' rows, so it lacks the payloads and the branches in east.
	rebuilt bool
	// moves counts the moves of east's slots before the record was created.
	moves uint8
	// unreplicated is the body that east has committed, and that west does not know.
	unreplicated *body
}

func (tx *transaction) hasEnded() bool { return tx.phase == committed || tx.phase == aborted }

func (tx *transaction) isPartlyPosted() bool { return tx.posted != 0 && tx.posted != tx.all() }

// stopsRecovery is true for a transaction that an operator must resolve, and for a lost one that a client is repeating.
// A replay would wait for that.
func (tx *transaction) stopsRecovery() bool {
	return tx.phase == doubted && tx.rebuilt || tx.phase == trying && tx.posted != 0
}

type stage uint8

const (
	healthy stage = iota
	failedOver
	recovered
	failedBack
)

// moves counts the changes of owner of east's slots. Each raises their epoch.
func (s stage) moves() uint8 {
	return [...]uint8{healthy: 0, failedOver: 1, recovered: 1, failedBack: 2}[s]
}

type policy string

const (
	block policy = "block"
	allow policy = "allow"
	limit policy = "limit"
	// limitCap admits one payment of the scenarios, but not two.
	limitCap = 700
)

// homeAccount is an account in its home.
type homeAccount struct {
	*version
	// debited counts towards limitCap.
	debited int64
}

// world is one state of the model.
type world struct {
	accounts     []homeAccount // by the index that catalog.index gives
	transactions []transaction
	progress
}

// progress is the comparable part of a world.
type progress struct {
	clients   [2]clientState
	stage     stage
	policy    policy
	disksLost bool
	faults    int // that may still happen
	// toldPaid and toldRefused have one bit for each request of the scenario.
	toldPaid, toldRefused uint16
}

func (w *world) clone() *world {
	return &world{slices.Clone(w.accounts), slices.Clone(w.transactions), w.progress}
}

// fingerprint ignores the order in which transactions and accounts were first used.
func (w *world) fingerprint(seed maphash.Seed) uint64 {
	sum := maphash.Comparable(seed, w.progress)
	for i, a := range w.accounts {
		if a.version != nil {
			sum += maphash.Comparable(seed, a) * uint64(2*i+1)
		}
	}
	for _, tx := range w.transactions {
		sum += maphash.Comparable(seed, tx)
	}
	return sum
}

// find returns nil for a gid that nobody has submitted.
func (w *world) find(gid string) *transaction {
	for i := range w.transactions {
		if w.transactions[i].gid == gid {
			return &w.transactions[i]
		}
	}
	return nil
}

// model has the rules by which a world changes.
type model struct {
	catalog
	// inEast has the owners whose slots start in east. All others are in west.
	inEast []string
	format int
}

func (m *model) startsInEast(id string) bool {
	_, _, owner := SplitID(id)
	return slices.Contains(m.inEast, owner)
}

func (m *model) isAtRisk(w *world, id string) bool {
	return w.stage == failedOver && m.startsInEast(id)
}

func (m *model) homeAccount(w *world, id string) *homeAccount {
	i := m.index(id)
	for len(w.accounts) <= i {
		w.accounts = append(w.accounts, homeAccount{})
	}
	return &w.accounts[i]
}

// state returns an account as its home has it.
func (m *model) state(w *world, id string) *version {
	if i := m.index(id); i < len(w.accounts) && w.accounts[i].version != nil {
		return w.accounts[i].version
	}
	return m.opened(id)
}

func (m *model) call(w *world, b *body, i int, op operationOnBranch) {
	id := b.steps[i].Account
	next := m.after(m.state(w, id), b, i, op)
	if next == m.opened(id) {
		next = nil
	}
	m.homeAccount(w, id).version = next
}

// try runs the tries that the barrier does not answer, until one is refused.
func (m *model) try(w *world, tx *transaction) {
	tx.reason, tx.byPromoted = "", false
	for i, s := range tx.steps {
		if tx.tried.has(i) || tx.posted.has(i) {
			continue
		}
		atRisk, effect := m.isAtRisk(w, s.Account), branchNamed(s.Branch).Effect(s.Posting)
		switch {
		case tx.cancelled.has(i):
			tx.reason = "the branch was cancelled"
		case atRisk && effect.Debit && (w.policy == block || w.policy == limit && m.homeAccount(w, s.Account).debited+effect.Amount > limitCap):
			tx.reason = "account_at_risk"
		default:
			tx.reason = m.refusal(m.state(w, s.Account), tx.body, i)
		}
		if tx.reason != "" {
			tx.byPromoted = atRisk
			return
		}
		if atRisk && effect.Debit && w.policy == limit {
			m.homeAccount(w, s.Account).debited += effect.Amount
		}
		m.call(w, tx.body, i, try)
		tx.tried |= 1 << i
	}
}

// post is confirm, or apply for a branch without a hold. Neither checks anything, and the barrier lets each run once.
func (m *model) post(w *world, tx *transaction, which branchSet) {
	for i := range tx.steps {
		if !which.has(i) || tx.posted.has(i) {
			continue
		}
		if !tx.tried.has(i) {
			m.call(w, tx.body, i, try)
		}
		m.call(w, tx.body, i, confirm)
	}
	tx.posted |= which
	tx.tried &^= which
	tx.cancelled &^= which
}

func (m *model) decide(w *world, tx *transaction, decision phase) {
	isDecided := tx.phase == committing
	tx.phase = decision
	if isDecided || w.stage != healthy || !m.startsInEast(tx.payer) {
		return
	}
	for _, other := range w.transactions {
		if other.slot == tx.slot {
			tx.position = max(tx.position, other.position)
		}
	}
	tx.position++
}

func (m *model) commit(w *world, tx *transaction) {
	m.decide(w, tx, committed)
	tx.reason, tx.byPromoted = "", false
	m.post(w, tx, tx.all())
}

func (m *model) abort(w *world, tx *transaction, reason string) {
	m.decide(w, tx, aborted)
	for i := range tx.steps {
		if tx.tried.has(i) {
			m.call(w, tx.body, i, cancelTry)
		}
	}
	tx.reason, tx.byPromoted = reason, false
	tx.tried, tx.cancelled = 0, tx.all()&^tx.posted
}

// end decides a transaction by its tries, or by a timeout.
func (m *model) end(w *world, tx *transaction, timedOut bool) {
	// The failed region may have committed the same gid, unless data that survived has refused it.
	abortNeedsProof := m.isAtRisk(w, tx.payer) && !tx.global && (timedOut || tx.byPromoted)
	switch {
	case tx.reason == "" && !timedOut, abortNeedsProof && tx.posted != 0:
		m.commit(w, tx)
	case abortNeedsProof:
		tx.phase = doubted
	case timedOut:
		m.abort(w, tx, "Timeout after 35 seconds")
		if tx.posted != 0 {
			tx.phase = aborting
		}
	default:
		m.abort(w, tx, tx.reason)
	}
}

// refusesEpoch reports whether the coordinator starts nothing, because the request has read the slot before its failover.
func (m *model) refusesEpoch(w *world, p *position) bool {
	execute, tx := p.action.(Execute), w.find(p.body.gid)
	current := strconv.FormatInt(m.epoch(p.body.payer, w.stage.moves()), 10)
	return (tx == nil || tx.phase == unknown) && execute.RequiresEpoch() && execute.Tx.Labels[epochLabel] != current
}

// submit is the coordinator's part of Execute.
func (m *model) submit(w *world, b *body) *transaction {
	tx := w.find(b.gid)
	if tx == nil {
		w.transactions = append(w.transactions, transaction{})
		tx = &w.transactions[len(w.transactions)-1]
	}
	switch {
	case tx.phase == unknown, tx.phase == doubted && (tx.rebuilt || tx.payloads == b.payloads):
		tx.body, tx.phase, tx.rebuilt, tx.moves = b, trying, false, w.stage.moves()
		m.try(w, tx)
	case tx.phase == committed && tx.rebuilt && (b.isReplay || w.stage >= recovered && m.admitsMissing(w, b, tx.posted)):
		tx.body = b // The repeat supplies the lost branches.
		m.post(w, tx, tx.all())
	}
	return tx
}

func (m *model) admitsMissing(w *world, b *body, posted branchSet) bool {
	for i, s := range b.steps {
		if !posted.has(i) && m.refusal(m.state(w, s.Account), b, i) != "" {
			return false
		}
	}
	return true
}

// failOver promotes west's replicas. replicated has the number of decisions that west has received, by slot.
func (m *model) failOver(w *world, p policy, replicated map[int]uint8) {
	w.stage, w.policy = failedOver, p
	for i := range w.accounts {
		if m.startsInEast(m.ids[i]) {
			w.accounts[i] = homeAccount{}
		}
	}
	for i := range w.transactions {
		tx := &w.transactions[i]
		var inEast branchSet
		for i, s := range tx.steps {
			if m.startsInEast(s.Account) {
				inEast |= 1 << i
			}
		}
		held := tx.tried & inEast
		tx.tried, tx.posted, tx.cancelled = tx.tried&^inEast, tx.posted&^inEast, tx.cancelled&^inEast
		byEast, isCommit := m.startsInEast(tx.payer), tx.phase == committing || tx.phase == committed
		isKnown := !byEast || tx.global || tx.position > 0 && tx.position <= replicated[tx.slot]
		tx.position = 0
		switch {
		case !isKnown:
			m.loseRecord(w, tx, isCommit)
		case isCommit:
			m.commit(w, tx)
		case tx.phase == aborted || byEast: // The arbiter has no decision for an open global transaction.
			m.abort(w, tx, cmp.Or(tx.reason, "the region failed"))
		default: // West recreates the holds of its own open transactions.
			for i := range tx.steps {
				if held.has(i) {
					m.call(w, tx.body, i, try)
				}
			}
			tx.tried |= held
		}
	}
}

// loseRecord leaves only what west's participants know of one of east's transactions. Only an open try makes west look for it.
func (m *model) loseRecord(w *world, tx *transaction, isCommit bool) {
	if isCommit {
		tx.unreplicated = tx.body
	}
	tx.reason, tx.rebuilt, tx.moves = "", tx.tried != 0, w.stage.moves()
	switch {
	case tx.tried == 0:
		tx.phase = unknown
	case tx.posted != 0:
		m.commitKnownBranches(w, tx)
	default:
		tx.phase = doubted
	}
}

// commitKnownBranches is a commit from evidence or by an operator.
func (m *model) commitKnownBranches(w *world, tx *transaction) {
	if !tx.rebuilt {
		m.commit(w, tx)
		return
	}
	tx.phase = committed
	m.post(w, tx, tx.tried)
}

// returnWithDisks commits all of east's commits in every region, whatever west has decided.
func (m *model) returnWithDisks(w *world) {
	for i := range w.transactions {
		switch tx := &w.transactions[i]; {
		case tx.unreplicated != nil:
			tx.body, tx.unreplicated, tx.rebuilt = tx.unreplicated, nil, false
			m.commit(w, tx)
		case tx.phase == doubted:
			m.abort(w, tx, cmp.Or(tx.reason, "the failed region has not committed it"))
		}
	}
	w.endRecovery()
}

// failBack is a handover, which loses nothing. It waits for the open transactions of the moving slots.
func (m *model) failBack(w *world) (possible bool) {
	w.stage = failedBack
	return !slices.ContainsFunc(w.transactions, func(tx transaction) bool {
		return m.startsInEast(tx.payer) && (tx.phase == trying || tx.phase == committing)
	})
}

// endRecovery also forgets what no longer matters, so that more worlds are equal.
func (w *world) endRecovery() {
	w.stage = recovered
	if w.policy == limit {
		w.policy = allow
	}
	for i := range w.accounts {
		w.accounts[i].debited = 0
	}
}

// answerQuestion is the reply of the home of a question's account.
func (m *model) answerQuestion(w *world, question string) string {
	if q, ok := ParsePosted(question); ok {
		tx := w.find(q.Gid)
		return strconv.FormatBool(tx != nil && tx.posted.has(int(q.BranchID[0]-'1')))
	}
	merchantTag, buyer, _ := ParseUnlogged(question)
	var unlogged UnloggedRefunds
	for _, tx := range w.transactions {
		const log, credit = 0, 2
		if tx.op.Refund != nil && tx.steps[credit].Account == buyer && tx.posted.has(credit) && !tx.posted.has(log) && strings.HasPrefix(tx.gid, merchantTag) {
			unlogged.Gids = append(unlogged.Gids, tx.gid)
		}
	}
	slices.Sort(unlogged.Gids)
	return string(Encode(unlogged))
}
