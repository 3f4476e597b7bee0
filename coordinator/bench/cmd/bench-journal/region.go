package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/rig"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// region is one journal with its own etcd.
type region struct {
	program, dir, etcd, journal string
	cleanups                    []func() error
	samples                     map[string][]time.Duration
}

type coordinator struct {
	*proc.Process
	http, admin string
}

func (r *region) open(ctx context.Context, program string, rows int) (err error) {
	if r.program, err = filepath.Abs(program); err != nil {
		return err
	}
	if r.dir, err = os.MkdirTemp("", "bench-journal"); err != nil {
		return err
	}
	r.cleanups = append(r.cleanups, func() error { return os.RemoveAll(r.dir) })
	url, drop, err := rig.CreateDatabase(ctx, os.Getenv("LOCKSTEP_TEST_POSTGRES_URL"))
	if err != nil {
		return fmt.Errorf("LOCKSTEP_TEST_POSTGRES_URL: %w", err)
	}
	r.journal, r.cleanups = url, append(r.cleanups, func() error { return drop(context.WithoutCancel(ctx)) })
	addrs, err := proc.FreeAddrs(2)
	if err != nil {
		return err
	}
	r.etcd = addrs[0]
	// An arbiter member is a plain etcd server.
	etcd, err := r.spawn("arbiter", "--name", "a", "--data-dir", "etcd", "--client", addrs[0], "--peer", addrs[1], "--cluster", "a="+addrs[1])
	if err != nil {
		return err
	}
	return errors.Join(etcd.AwaitTCP(ctx, r.etcd, time.Minute), fill(ctx, url, rows))
}

func (r *region) close() (err error) {
	for _, cleanup := range slices.Backward(r.cleanups) {
		err = errors.Join(err, cleanup())
	}
	return err
}

func (r *region) spawn(args ...string) (*proc.Process, error) {
	p, err := proc.Start(proc.Spec{Name: fmt.Sprint(args[0], len(r.cleanups)), Path: r.program, Args: args, Dir: r.dir})
	if err == nil {
		r.cleanups = append(r.cleanups, p.Stop)
	}
	return p, err
}

func (r *region) start(ctx context.Context) (*coordinator, error) {
	addrs, err := proc.FreeAddrs(3)
	if err != nil {
		return nil, err
	}
	p, err := r.spawn("serve", "--etcd-endpoints", r.etcd, "--journal-url", r.journal, "--log-level", "debug",
		"--http-addr", addrs[0], "--admin-addr", addrs[1], "--grpc-addr", addrs[2])
	if err != nil {
		return nil, err
	}
	c := &coordinator{p, "http://" + addrs[0], "http://" + addrs[1]}
	return c, p.AwaitHTTP(ctx, c.admin+"/readyz", time.Minute)
}

func (r *region) startAndLoad(ctx context.Context) (*coordinator, error) {
	c, err := r.start(ctx)
	if err != nil {
		return nil, err
	}
	return c, poll(ctx, time.Second, func() (bool, error) {
		log, err := os.ReadFile(c.Log)
		return bytes.Contains(log, []byte("the gid filters are built")), err
	})
}

// restartAndTakeOver measures one start, and one takeover after SIGTERM. After a kill, the member TTL would dominate.
func (r *region) restartAndTakeOver(ctx context.Context) error {
	started := time.Now()
	first, err := r.start(ctx)
	if err != nil {
		return err
	}
	r.record(startUp, started)
	if err := r.measureBegins(ctx, first, coldBegin); err != nil {
		return err
	}
	second, err := r.start(ctx)
	if err != nil {
		return err
	}
	if err := second.awaitBalanced(ctx, 2); err != nil {
		return err
	}
	started = time.Now()
	if err := errors.Join(first.Stop(), second.awaitBalanced(ctx, 1)); err != nil {
		return err
	}
	for range 20 { // requests wait until their slot is loaded
		if err := second.tcc(ctx, "prepare", slot.NewGid(time.Now(), nil)); err != nil {
			return err
		}
	}
	r.record(takeover, started)
	return second.Stop()
}

func (r *region) record(name string, started time.Time) {
	r.samples[name] = append(r.samples[name], time.Since(started))
}

func (r *region) measureBegins(ctx context.Context, c *coordinator, name string) error {
	for range 200 {
		gid, started := slot.NewGid(time.Now(), nil), time.Now()
		if err := c.tcc(ctx, "prepare", gid); err != nil {
			return err
		}
		r.record(name, started)
		if err := c.tcc(ctx, "submit", gid); err != nil {
			return err
		}
	}
	return nil
}

func (c *coordinator) tcc(ctx context.Context, operation, gid string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.http+"/api/dtmsvr/"+operation, strings.NewReader(`{"trans_type":"tcc","gid":"`+gid+`"}`))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", operation, response.Status, body)
	}
	return errors.Join(err, response.Body.Close())
}

// awaitBalanced waits until there are so many members and each holds its share of the slots.
func (c *coordinator) awaitBalanced(ctx context.Context, members int) error {
	return poll(ctx, 5*time.Millisecond, func() (bool, error) {
		var status admin.Status
		if err := rig.CallJSON(ctx, http.MethodGet, c.admin+"/v1/status", &status); err != nil {
			return false, err
		}
		var ids []string
		surplus := map[string]int{}
		for _, m := range status.Members {
			ids, surplus[m.ID] = append(ids, m.ID), m.Slots
		}
		for n := range slot.Count {
			surplus[slot.Prefer(n, ids)]--
		}
		return len(ids) == members && !slices.ContainsFunc(ids, func(id string) bool { return surplus[id] != 0 }), nil
	})
}

func poll(ctx context.Context, interval time.Duration, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(interval) {
		if ok, err := done(); ok || err != nil {
			return err
		}
	}
	return ctx.Err()
}
