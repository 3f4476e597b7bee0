package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/load"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/rig"
)

// againstReplicatedDTM makes every acknowledged write survive a lost server. Lockstep's journal is on the same replicated PostgreSQL.
func (b *bench) againstReplicatedDTM(ctx context.Context) (err error) {
	primary, etcd := os.Getenv("LOCKSTEP_TEST_POSTGRES_URL"), os.Getenv("LOCKSTEP_TEST_ETCD_ENDPOINTS")
	if primary == "" || strings.Count(etcd, ",") != 2 {
		return errors.New("the private PostgreSQL and three etcd members are missing; run make bench-durable")
	}
	db, err := sql.Open("pgx", primary)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	stop, err := startStandby(ctx, primary)
	if err != nil {
		return fmt.Errorf("start the standby: %w", err)
	}
	defer func() { err = errors.Join(err, requireStandby(context.WithoutCancel(ctx), db, ""), stop()) }()
	if err := requireStandby(ctx, db, "*"); err != nil {
		return err
	}
	if err := persist(ctx, func(ctx context.Context) error {
		return db.QueryRowContext(ctx, "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'").Scan(new(int))
	}); err != nil {
		return fmt.Errorf("the standby is not synchronous: %w", err)
	}
	dtm, err := b.Start(ctx, rig.DTMPostgres)
	if err != nil {
		return err
	}
	addrs, err := proc.FreeAddrs(3)
	if err != nil {
		return err
	}
	spec := proc.Spec{Name: "lockstep", Path: filepath.Join(b.BinDir, "lockstep"), Dir: b.Dir,
		Args: []string{"serve", "--etcd-endpoints", etcd, "--journal-url", primary, "--http-addr", addrs[0], "--grpc-addr", addrs[1], "--admin-addr", addrs[2]}}
	return running(spec, func(p *proc.Process) error {
		if err := p.AwaitHTTP(ctx, "http://"+addrs[2]+"/readyz", time.Minute); err != nil {
			return err
		}
		lockstep := &rig.Contender{Name: rig.Lockstep, Process: p, HTTPBase: "http://" + addrs[0] + "/api/dtmsvr", GRPCAddr: addrs[1]}
		return b.compare(ctx, 3, b.through("Lockstep, DTM's HTTP protocol, three etcd members", lockstep, load.HTTP),
			b.through("DTM, PostgreSQL with a synchronous standby", dtm, load.HTTP))
	})
}

func requireStandby(ctx context.Context, db *sql.DB, names string) error {
	_, err := db.ExecContext(ctx, "ALTER SYSTEM SET synchronous_standby_names = '"+names+"'")
	if err == nil {
		_, err = db.ExecContext(ctx, "SELECT pg_reload_conf()")
	}
	return err
}

// startStandby copies devctl's PostgreSQL and runs the copy beside it, as the same user.
func startStandby(ctx context.Context, primary string) (stop func() error, _ error) {
	data := os.Getenv("LOCKSTEP_TEST_POSTGRES_DATA_DIR")
	var owner syscall.Stat_t
	server, linkErr := os.Readlink("/proc/" + os.Getenv("LOCKSTEP_TEST_POSTGRES_PID") + "/exe")
	ports, portErr := proc.FreePorts(1)
	if err := errors.Join(linkErr, portErr, syscall.Stat(data, &owner)); err != nil {
		return nil, err
	}
	copied := data + "-standby"
	if err := errors.Join(os.Mkdir(copied, 0o700), os.Chown(copied, int(owner.Uid), int(owner.Gid))); err != nil {
		return nil, err
	}
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, program, args...)
		if cmd.Dir, cmd.SysProcAttr = copied, (&syscall.SysProcAttr{}); os.Geteuid() == 0 {
			cmd.SysProcAttr.Credential = &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}
		}
		cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) }
		return cmd
	}
	if out, err := command(filepath.Join(filepath.Dir(server), "pg_basebackup"), "-d", primary, "-D", copied, "-R", "-c", "fast").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	standby := command(server, "-D", copied, "-p", strconv.Itoa(ports[0]), "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=", "-c", "hot_standby=off")
	return func() error {
		return errors.Join(standby.Process.Signal(syscall.SIGQUIT), standby.Wait(), os.RemoveAll(copied))
	}, standby.Start()
}
