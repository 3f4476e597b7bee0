package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/channels"
	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
	"github.com/lockstep-tx/lockstep/participants/internal/payments"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
)

// assembly opens the parts of payments, serve --replicated and gateway, and closes them in reverse order.
type assembly struct {
	upstream *coordinatorFlags
	clean    []string
	// connections limits each participant's pool. With 0 it keeps the default.
	connections int
	log         *slog.Logger

	coordinator *client.Client
	closers     []func() error
}

func (a *assembly) onClose(f func() error) { a.closers = append(a.closers, f) }

func (a *assembly) close() (err error) {
	for _, f := range slices.Backward(a.closers) {
		err = errors.Join(err, f())
	}
	return err
}

// run runs f in the background until close.
func (a *assembly) run(ctx context.Context, f func(context.Context)) {
	stop := runInBackground(ctx, f)
	a.onClose(func() error { stop(); return nil })
}

func (a *assembly) dial(address string) (err error) {
	if a.coordinator, err = a.upstream.dial(address); err == nil {
		a.onClose(a.coordinator.Close)
	}
	return err
}

func makeDirectories(databases []string) error {
	for _, db := range databases {
		if dir, ok := strings.CutPrefix(db, "sqlite:"); ok && dir != "" {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return fmt.Errorf("--db: %w", err)
			}
		}
	}
	return nil
}

func (a *assembly) openParticipant(ctx context.Context, address, schema string) (*branch.Participant, error) {
	if err := checkFormats(ctx, schema, address); err != nil {
		return nil, err
	}
	b, _, err := database(ctx, address, barrier.Options{Schema: schema})
	if err != nil {
		return nil, err
	}
	if a.connections > 0 && b.Dialect() != barrier.SQLite {
		b.DB().SetMaxOpenConns(a.connections)
		b.DB().SetMaxIdleConns(a.connections)
	}
	kit := branch.New(b, branch.Options{Log: a.log})
	a.onClose(func() error { kit.Close(); return b.DB().Close() })
	return kit, nil
}

func (a *assembly) cleanBarrier(ctx context.Context, b *barrier.Barrier) {
	a.run(ctx, func(ctx context.Context) { cleanBarriers(ctx, a.upstream, a.clean, a.log, b) })
}

// tuneCollector applies the defaults for a process that keeps replicated accounts, unless the operator has set one.
func tuneCollector() {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetGCPercent(400)         // The live heap is small, so the default would collect several times for each batch.
		debug.SetMemoryLimit(400 << 20) // With its code, the process then stays below 512 MB.
	}
}

// openBalances takes the values of --db.
func (a *assembly) openBalances(ctx context.Context, offered balance.Options, name, schema string, databases []string) (*balance.Service, error) {
	tuneCollector()
	if len(databases) > 1 {
		return a.openShards(ctx, offered, name, schema, databases)
	}
	address := partOf(databases[0], "merchant")
	if err := checkMode(ctx, true, address); err != nil {
		return nil, err
	}
	kit, err := a.openParticipant(ctx, address, schema)
	if err != nil {
		return nil, err
	}
	service, err := balance.New(ctx, offered, name, kit, a.coordinator.MergeReads(name), a.log)
	if err == nil {
		a.cleanBarrier(ctx, kit.Barrier())
	}
	return service, err
}

// openShards needs no checkMode: the databases are refused unless they were empty when they were first listed together.
func (a *assembly) openShards(ctx context.Context, offered balance.Options, name, schema string, databases []string) (*balance.Service, error) {
	options := branch.ShardOptions[*balance.Service]{Barrier: barrier.Options{Schema: schema, GidTime: gidTime}, Options: branch.Options{Log: a.log}, Connections: a.connections}
	for _, db := range databases {
		options.Databases = append(options.Databases, partOf(db, "merchant"))
	}
	service, shards, err := balance.OpenSharded(ctx, offered, name, a.coordinator.MergeReads(name), options)
	if err != nil {
		return nil, err
	}
	a.onClose(shards.Close)
	a.run(ctx, func(ctx context.Context) {
		withShards(ctx, shards, func(database *balance.Service) { cleanBarriers(ctx, a.upstream, a.clean, a.log, database.Barrier()) })
	})
	return service, nil
}

// gatewayConfig reads a gateway's files. Either path may be empty.
func (a *assembly) gatewayConfig(name, channelsFile, keyFile string) (payments.Config, error) {
	c := payments.Config{Name: name, Log: a.log}
	if keyFile != "" {
		keys, err := keyfiles.Parsed(keyFile, a.log, signing.ParseKeys)
		if err != nil {
			return c, fmt.Errorf("--signing-key: %w", err)
		}
		c.SigningKey = func() ed25519.PrivateKey { return keys.Get().Current }
		c.NextSigningKey = func() ed25519.PrivateKey { return keys.Get().Next }
	}
	if channelsFile != "" {
		set, err := channels.Load(channelsFile)
		if err != nil {
			return c, fmt.Errorf("--channels: %w", err)
		}
		a.onClose(set.Close)
		c.Channels = set.Channels
	}
	return c, nil
}

// openGateway opens the participant that has the channel payments and the books.
func (a *assembly) openGateway(ctx context.Context, address, schema string) (*branch.Participant, error) {
	kit, err := a.openParticipant(ctx, address, schema)
	if err == nil {
		a.cleanBarrier(ctx, kit.Barrier())
	}
	return kit, err
}
