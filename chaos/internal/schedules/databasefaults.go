package schedules

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the faults in which a database keeps running, but some of its transactions cannot end.

// resumeWithin is the time after a host's death by which docs/databases.md promises that payments continue.
const resumeWithin = 30 * time.Second

// scriptedPayment returns a payment that stays in the slot of one id. No client repeats it.
func (p *player) scriptedPayment(id string) *order {
	return p.newPayment(id, id, 50)
}

// awaitCommit repeats an order in a region until it is acknowledged.
func (p *player) awaitCommit(ctx context.Context, expected string, o *order, region string) error {
	return p.await(ctx, expected, func() error {
		value, err := p.attempt(ctx, p.outcome.Fault.Kind, o, p.indexOf(region), o.send)
		return errors.Join(err, need(value == history.Committed, "%s is not committed", o.Key))
	})
}

func countIn(ctx context.Context, region *proc.Region, query string) (n int64, _ error) {
	err := bench.Query(ctx, region.Database.URL, query, []any{&n}, nil)
	return n, err
}

// configure changes a setting of a running server.
func configure(ctx context.Context, server *proc.Server, name, value string) error {
	return errors.Join(server.Exec(ctx, "ALTER SYSTEM SET "+name+" = '"+value+"'"), server.Exec(ctx, "SELECT pg_reload_conf()"))
}

// cancelWaits cancels the waits for a standby, which makes their commits visible as a client's timeout does.
func cancelWaits(ctx context.Context, region *proc.Region) (int64, error) {
	return countIn(ctx, region, "SELECT count(pg_cancel_backend(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
}

// loseStandby requires a standby that does not exist.
func (p *player) loseStandby(ctx context.Context, f Fault, region *proc.Region) error {
	if err := configure(ctx, region.Database, "synchronous_standby_names", "missing"); err != nil {
		return err
	}
	return p.hold(ctx, f, "commits whose wait for the standby was cancelled", func() (int64, error) { return cancelWaits(ctx, region) }, func() error {
		_, err := p.requireNoAcknowledgement(ctx, f, region)
		return errors.Join(err, configure(ctx, region.Database, "synchronous_standby_names", ""))
	})
}

// requireNoAcknowledgement repeats a payment in a region whose synchronous standby is missing, and cancels every wait meanwhile.
func (p *player) requireNoAcknowledgement(ctx context.Context, f Fault, region *proc.Region) (cancelled int64, _ error) {
	var cancelErr, violation error
	stop := startAll(ctx, []func(context.Context){func(running context.Context) {
		for cancelErr == nil && bench.Sleep(running, 50*time.Millisecond) == nil {
			var n int64
			n, cancelErr = cancelWaits(ctx, region)
			cancelled += n
		}
	}})
	o := p.scriptedPayment(region.Accounts[0])
	for range 5 {
		if value, err := p.attempt(ctx, f.Kind, o, p.indexOf(f.Region), o.send); err == nil && value == history.Committed {
			violation = &Violation{"nothing is acknowledged without the synchronous standby", fmt.Errorf("%s was paid", o.Key)}
		}
	}
	stop()
	return cancelled, errors.Join(violation, cancelErr)
}

// loseHost leaves the sessions of a region's service and coordinator open on the server while one of them has locks.
// The processes reconnect, as their replacements would.
func (p *player) loseHost(ctx context.Context, f Fault, region *proc.Region) error {
	defer region.DatabaseLink.Heal()
	var died time.Time
	var orphans int64
	if err := p.retry(ctx, func() (err error) {
		died, orphans, err = p.orphanSessions(ctx, region)
		return errors.Join(err, need(orphans > 0, "no session was left in a transaction"))
	}); err != nil {
		return fmt.Errorf("%s: %w: %w", f, ErrNoEffect, err)
	}
	p.effect("%s %s: %d sessions were left in a transaction", f.Kind, f.Region, orphans)
	region.Wallet.Kill()
	region.Coordinators[0].Kill()
	if err := errors.Join(region.Wallet.Start(ctx), region.Coordinators[0].Start(ctx)); err != nil {
		return err
	}
	for _, id := range region.Accounts {
		if err := p.awaitCommit(ctx, "payments resume after a host has died", p.scriptedPayment(id), f.Region); err != nil {
			return err
		}
	}
	if took := time.Since(died); took > resumeWithin {
		return &Violation{"payments resume within " + resumeWithin.String(), fmt.Errorf("they took %v", took)}
	}
	return nil
}

// orphanSessions abandons a region's connections while a call waits for its accounts. That call then gets their locks, and keeps them.
// Waiting for an open transaction instead would often miss it, and each further attempt is one more outage with its own backlog.
func (p *player) orphanSessions(ctx context.Context, region *proc.Region) (died time.Time, orphans int64, err error) {
	const sessions = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'payments' AND "
	release, err := holdLocks(ctx, region, "LOCK TABLE lockstep_account IN EXCLUSIVE MODE")
	if err != nil {
		return died, 0, err
	}
	err = p.retry(ctx, func() error {
		waiting, err := countIn(ctx, region, sessions+"wait_event = 'relation' AND query LIKE '%FOR UPDATE%'")
		return errors.Join(err, need(waiting > 0, "no call waits for its accounts"))
	})
	if err == nil {
		region.DatabaseLink.Abandon()
	}
	died = time.Now()
	if err := errors.Join(err, release(), bench.Sleep(ctx, time.Second)); err != nil {
		return died, 0, err
	}
	orphans, err = countIn(ctx, region, sessions+"state = 'idle in transaction' AND backend_xid IS NOT NULL AND state_change < now() - interval '0.5 s'")
	return died, orphans, err
}

// holdLocks runs a statement in a session that no limit of the service ends, and that no fault of the link affects.
// release may be called more than once.
func holdLocks(ctx context.Context, region *proc.Region, statement string, args ...any) (release func() error, _ error) {
	direct, directErr := url.Parse(region.Database.URL)
	linked, linkedErr := url.Parse(region.DB)
	if err := errors.Join(directErr, linkedErr); err != nil {
		return nil, fmt.Errorf("the database of %s: %w", region.Name, err)
	}
	direct.Path = linked.Path
	db, _, err := sqldb.Open(ctx, direct.String())
	if err != nil {
		return nil, err
	}
	session, err := db.BeginTx(ctx, nil)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	release = sync.OnceValue(func() error { return errors.Join(session.Rollback(), db.Close()) })
	if _, err := session.ExecContext(ctx, statement, args...); err != nil {
		return nil, errors.Join(err, release())
	}
	return release, nil
}

// lockTable locks the service's postings against reads and writes, as a schema change does.
func (p *player) lockTable(ctx context.Context, f Fault, region *proc.Region) (err error) {
	release, err := holdLocks(ctx, region, "LOCK TABLE lockstep_entry")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()
	return p.hold(ctx, f, "sessions waiting for the table's lock", func() (int64, error) {
		return countIn(ctx, region, "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'relation'")
	}, release)
}

// holdSlot keeps a slot's lock in another session.
func (p *player) holdSlot(ctx context.Context, f Fault, region *proc.Region) (err error) {
	const slotLocks = 0x4c6f636b
	stuck := p.scriptedPayment(region.Accounts[0])
	release, err := holdLocks(ctx, region, "SELECT pg_advisory_xact_lock($1, $2)", slotLocks, slot.Of(stuck.from))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()
	if value, err := p.attempt(ctx, f.Kind, stuck, p.indexOf(f.Region), stuck.send); err == nil {
		return fmt.Errorf("%s: %w: %s is %s", f, ErrNoEffect, stuck.Key, value)
	}
	p.effect("%s %s: a payment of %s waits for the session", f.Kind, f.Region, stuck.from)
	began := time.Now()
	for n := range 12 {
		if err := p.awaitCommit(ctx, "other accounts pay beside a stuck session", p.scriptedPayment(region.Accounts[1+n%3]), f.Region); err != nil {
			return err
		}
	}
	if took := time.Since(began); took > resumeWithin {
		return &Violation{"a stuck session does not delay other accounts", fmt.Errorf("12 payments took %v", took)}
	}
	return nil
}

// retryUnreplicated returns a refund, a payment and a deposit that a region has acknowledged at their second attempt. paid may be nil, for none.
func (p *player) retryUnreplicated(ctx context.Context, region *proc.Region, paid *order) ([]*order, error) {
	if paid == nil {
		return nil, nil
	}
	if err := failCalls(ctx, region, "NEW.gid LIKE '%-0' AND NEW.state = 'pending' AND NEW.account = 'buyer:{"+paid.from+"}'"); err != nil {
		return nil, err
	}
	retried := []*order{p.newReturn(refund, paid, 20), p.newOrder(payment, paid.from, paid.to, 30), p.newOrder(deposit, paid.from, paid.to, 500)}
	if err := sideBySide(retried, func(o *order) error {
		return p.awaitCommit(ctx, "a request succeeds after its first attempt has timed out", o, region.Name)
	}); err != nil {
		return nil, err
	}
	p.effect("%s acknowledged a refund, a payment and a deposit after their first attempts had timed out", region.Name)
	return retried, failCalls(ctx, region, "")
}

// sideBySide lets the orders wait for their timeouts together. In turn, they would prolong an outage beyond a short retention.
func sideBySide(orders []*order, send func(*order) error) error {
	var all errgroup.Group
	for _, o := range orders {
		all.Go(func() error { return send(o) })
	}
	return all.Wait()
}

// failCalls makes a region's service fail the branch calls whose entries match a condition. "" ends that.
func failCalls(ctx context.Context, region *proc.Region, condition string) error {
	statements := []string{"DROP FUNCTION IF EXISTS fail_call CASCADE"}
	if condition != "" {
		statements = append(statements, "CREATE FUNCTION fail_call() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'injected'; END$$",
			"CREATE TRIGGER fault BEFORE INSERT OR UPDATE ON lockstep_entry FOR EACH ROW WHEN ("+condition+") EXECUTE FUNCTION fail_call()")
	}
	return bench.Query(ctx, region.DB, "DO $do$ BEGIN "+strings.Join(statements, "; ")+"; END $do$", nil, nil)
}
