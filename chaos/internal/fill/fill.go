// Package fill gives a new deployment of the payment service a history of paid orders, for the benchmarks.
package fill

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"gopkg.in/yaml.v3"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// InEast reports whether lockstep region init gives a slot to east.
func InEast(n int) bool { return n%2 == 0 }

type filler struct {
	deployment *proc.Deployment
	east, west *proc.Region
	postgres   *proc.Server
	orders     int
}

// Orders writes as many buyers as orders. The deployment has proc.Compact's LateGateway, and its programs include fill-payments.
func Orders(ctx context.Context, d *proc.Deployment, postgres *proc.Server, orders int) error {
	return (&filler{d, d.Regions[0], d.Regions[1], postgres, orders}).fill(ctx)
}

// Accounts is a faster Orders for a benchmark that only reads. It writes only the accounts, and only in east, so it turns the scanner off.
func Accounts(ctx context.Context, d *proc.Deployment, orders int) error {
	s := &filler{deployment: d, east: d.Regions[0], west: d.Regions[1], orders: orders}
	nodes := []*proc.Node{s.east.Wallet, s.east.Coordinators[0], s.west.Coordinators[0]}
	for _, n := range nodes {
		n.Kill()
	}
	for _, r := range d.Regions {
		r.Coordinators[0].With("--drift-scan=off")
	}
	if err := s.generate(ctx, "--accounts-only"); err != nil {
		return err
	}
	if err := proc.StartAll(ctx, nodes...); err != nil {
		return err
	}
	if err := s.awaitHealthy(ctx); err != nil {
		return err
	}
	return s.startBooking(ctx)
}

// fill stops the deployment, writes the history into east's databases, and clones them for west.
func (s *filler) fill(ctx context.Context) error {
	nodes := []*proc.Node{s.east.Wallet, s.west.Wallet, s.east.Coordinators[0], s.west.Coordinators[0]}
	for _, n := range slices.Backward(nodes) {
		n.Kill()
	}
	if err := Execute(ctx, s.east.DB, "TRUNCATE shop_listing"); err != nil { // It has the progress of the service's first check.
		return fmt.Errorf("empty the index of the lists: %w", err)
	}
	if err := s.generate(ctx); err != nil {
		return err
	}
	if err := s.completeBackgroundWork(ctx); err != nil {
		return err
	}
	if err := errors.Join(s.clone(ctx, s.east.DB, s.west.DB, "dtm_barrier.lockstep_fence", "dtm_barrier.lockstep_store"), s.clone(ctx, s.east.Journal, s.west.Journal, "lockstep_offset")); err != nil {
		return err
	}
	for i, r := range s.deployment.Regions {
		if err := continueChains(ctx, r, i+1); err != nil {
			return fmt.Errorf("continue the chains of %s: %w", r.Name, err)
		}
	}
	if err := errors.Join(shortenTopics(s.east.File), shortenTopics(s.west.File)); err != nil {
		return err
	}
	if err := proc.StartAll(ctx, nodes...); err != nil {
		return err
	}
	if err := errors.Join(countDigests(ctx, s.east), countDigests(ctx, s.west), s.awaitHealthy(ctx)); err != nil {
		return err
	}
	return s.startBooking(ctx)
}

// completeBackgroundWork stores what a running deployment would have derived from the history: the journal's search index, and the
// positions up to which its two outboxes were checked.
func (s *filler) completeBackgroundWork(ctx context.Context) error {
	const checked = `INSERT INTO gateway_verified VALUES ('relisted 1', %[1]d), ('relisted 2', %[1]d) ON CONFLICT (merchant) DO UPDATE SET batches = excluded.batches`
	if err := Execute(ctx, s.east.DB, fmt.Sprintf(checked, time.Now().UnixMilli())); err != nil {
		return fmt.Errorf("mark the outboxes as checked: %w", err)
	}
	j, err := journal.Open(ctx, s.east.Journal)
	if err != nil {
		return err
	}
	return errors.Join(j.BuildSearchIndex(ctx), j.Close())
}

func (s *filler) awaitHealthy(ctx context.Context) error {
	return bench.Await(ctx, time.Second, func() error {
		out, err := s.deployment.Tool(ctx, "region", "preflight", "--from", "east", "--to", "west", "--context", s.west.File)
		if err != nil {
			return fmt.Errorf("region preflight: %w\n%s", err, out)
		}
		return nil
	})
}

// startBooking follows the fill, because the history must be at the start of every slot's chain.
func (s *filler) startBooking(ctx context.Context) error {
	if err := s.deployment.RegisterGateway(ctx); err != nil {
		return err
	}
	client := bench.NewHTTP(nil)
	return bench.Await(ctx, time.Second, func() error {
		for _, r := range s.deployment.Regions {
			response, err := client.Send(ctx, http.MethodGet, "http://"+r.Wallet.Addr+"/readyz", "", "")
			if err != nil || response.Status != http.StatusOK {
				return errors.Join(fmt.Errorf("the payment service in %s is not ready: %s", r.Name, response), err)
			}
		}
		return nil
	})
}

// shortenTopics declares that Kafka has expired the history, which was never published. Drift would otherwise report its absence.
func shortenTopics(regionsFile string) error {
	text, err := os.ReadFile(regionsFile)
	var file topology.File
	if err := errors.Join(err, yaml.Unmarshal(text, &file)); err != nil {
		return err
	}
	for name, r := range file.Regions {
		r.KafkaRetention = 2 * time.Hour
		file.Regions[name] = r
	}
	return local.WriteRegionsFile(regionsFile, file)
}

func connected(ctx context.Context, url string, f func(*pgx.Conn) error) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	return errors.Join(f(conn), conn.Close(ctx))
}

// Execute runs statements without parameters in a PostgreSQL database.
func Execute(ctx context.Context, url, statements string) error {
	return connected(ctx, url, func(conn *pgx.Conn) error { _, err := conn.Exec(ctx, statements); return err })
}

// clone replaces a database with a copy of another, except for the tables that identify its region.
func (s *filler) clone(ctx context.Context, from, to string, keep ...string) error {
	source, sourceErr := pgx.ParseConfig(from)
	target, targetErr := pgx.ParseConfig(to)
	kept := make([]bytes.Buffer, len(keep))
	readErr := connected(ctx, to, func(conn *pgx.Conn) error {
		for i, table := range keep {
			if _, err := conn.PgConn().CopyTo(ctx, &kept[i], "COPY "+table+" TO STDOUT"); err != nil {
				return err
			}
		}
		return nil
	})
	if err := errors.Join(sourceErr, targetErr, readErr); err != nil {
		return fmt.Errorf("read %s: %w", keep, err)
	}
	if err := s.postgres.DropDatabase(ctx, target.Database); err != nil {
		return fmt.Errorf("drop %s: %w", target.Database, err)
	}
	if err := Execute(ctx, s.postgres.URL, "CREATE DATABASE "+target.Database+" TEMPLATE "+source.Database+" STRATEGY FILE_COPY"); err != nil {
		return fmt.Errorf("clone %s: %w", source.Database, err)
	}
	return connected(ctx, to, func(conn *pgx.Conn) error {
		for i, table := range keep {
			if _, err := conn.PgConn().CopyFrom(ctx, &kept[i], "TRUNCATE "+table+"; COPY "+table+" FROM STDIN"); err != nil {
				return fmt.Errorf("restore %s: %w", table, err)
			}
		}
		return nil
	})
}

// markReplicated records every chain as published, received and applied. Its argument is the region's index.
const markReplicated = `
CREATE TEMPORARY TABLE head AS SELECT last.* FROM generate_series(0, 1023) AS n, LATERAL (
	SELECT finish_epoch %% 100 AS origin, slot, finish_epoch AS epoch, finish_seq AS seq, finish_chain AS chain, finished_at
	FROM lockstep_journal WHERE slot = n ORDER BY finish_seq DESC LIMIT 1) AS last;
TRUNCATE lockstep_published, lockstep_watermark, lockstep_applied, lockstep_ack;
INSERT INTO lockstep_applied SELECT origin, slot, seq FROM head;
INSERT INTO lockstep_published SELECT origin, slot, seq, chain FROM head WHERE origin = %[1]d;
INSERT INTO lockstep_ack SELECT n, %[1]d, 3 - %[1]d, coalesce(seq, 0) FROM generate_series(0, 1023) AS n LEFT JOIN head ON slot = n AND origin = %[1]d;
INSERT INTO lockstep_watermark SELECT origin, slot, epoch, seq, chain, '', finished_at FROM head WHERE origin <> %[1]d`

// continueChains makes a stopped region's next events follow the history.
func continueChains(ctx context.Context, r *proc.Region, index int) (err error) {
	if err := Execute(ctx, r.Journal, fmt.Sprintf(markReplicated, index)); err != nil {
		return err
	}
	var n int
	var seq uint64
	var chain []byte
	heads := map[int]*record.Head{}
	err = bench.Query(ctx, r.Journal, "SELECT slot, seq, chain FROM lockstep_published", []any{&n, &seq, &chain}, func() {
		heads[n] = &record.Head{Seq: seq, Chain: record.Chain(chain)}
	})
	if err != nil {
		return err
	}
	etcd, err := etcdstore.StartEmbedded(ctx, r.Coordinators[0].Data())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, etcd.Close()) }()
	store := etcdstore.New(etcd.Client(), slog.Default())
	for slots := range slices.Chunk(slices.Sorted(maps.Keys(heads)), 32) {
		claims, err := store.Claim(ctx, "fill", slots, func(int) uint64 { return uint64(slot.Initial(index)) })
		if err != nil || len(claims) != len(slots) {
			return errors.Join(fmt.Errorf("claimed %d of %d slots", len(claims), len(slots)), err)
		}
		batch := &engine.Batch{}
		for _, claim := range claims {
			batch.Guards = append(batch.Guards, engine.Guard{Slot: claim.Slot, Term: claim.Term, Head: heads[claim.Slot]})
		}
		if err := store.Commit(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// countDigests has a participant recompute its slot digests. The fill bypassed them.
func countDigests(ctx context.Context, r *proc.Region) error {
	if err := Execute(ctx, r.DB, "DELETE FROM lockstep_slot"); err != nil {
		return fmt.Errorf("delete the digests in %s: %w", r.Name, err)
	}
	for client := bench.NewHTTP(nil); ; {
		response, err := client.Send(ctx, http.MethodPost, "http://"+r.Wallet.Addr+"/lockstep/history?do=enable", "", "null")
		if err != nil || response.Status != http.StatusOK {
			return errors.Join(fmt.Errorf("count the digests in %s: %s", r.Name, response), err)
		}
		var progress history.Progress
		if err := json.Unmarshal(response.Body, &progress); err != nil || !progress.More {
			return err
		}
	}
}
