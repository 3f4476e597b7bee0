package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/load"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/rig"
)

// restateSettings keep Restate's default of syncing its log. Two cores do not need its default of 24 partitions.
const restateSettings = `disable-telemetry = true
log-filter = "warn"
default-num-partitions = 2
bind-ip = "127.0.0.1"
bind-port = %s
advertised-host = "127.0.0.1"
listen-mode = "tcp"
[admin]
bind-address = %q
[ingress]
bind-address = %q
`

// restateDriver sends one request and waits for the handler's result.
type restateDriver struct {
	client    *http.Client
	url, body string
}

// Run implements load.Driver.
func (d restateDriver) Run(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, d.url, strings.NewReader(d.body))
	if err != nil {
		return err
	}
	if d.body != "" {
		request.Header.Set("Content-Type", "application/json")
	}
	response, err := d.client.Do(request)
	if err != nil {
		return err
	}
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s", response.Status, answer)
	}
	return errors.Join(err, response.Body.Close())
}

func (b *bench) againstRestate(ctx context.Context) error {
	addrs, err := proc.FreeAddrs(4)
	if err != nil {
		return err
	}
	admin, ingress, service, settings := addrs[1], addrs[2], addrs[3], filepath.Join(b.Dir, "restate.toml")
	_, port, err := net.SplitHostPort(addrs[0])
	if err := errors.Join(err, os.WriteFile(settings, fmt.Appendf(nil, restateSettings, port, admin, ingress), 0o600)); err != nil {
		return err
	}
	lockstep, err := b.Start(ctx, rig.Lockstep)
	if err != nil {
		return err
	}
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: b.plan.Clients}}
	server := proc.Spec{Name: "restate", Path: b.restate, Dir: b.Dir, Env: []string{"DO_NOT_TRACK=1"}, Args: []string{"-c", settings, "--base-dir", filepath.Join(b.Dir, "restate")}}
	worker := proc.Spec{Name: "restatepeer", Path: b.restateWorker, Dir: b.Dir, Args: []string{"-listen", service, "-participants", "http://" + b.ParticipantsHTTP}}
	return running(server, func(server *proc.Process) error {
		return running(worker, func(worker *proc.Process) error {
			if err := errors.Join(server.AwaitHTTP(ctx, "http://"+admin+"/health", time.Minute), server.AwaitTCP(ctx, ingress, time.Minute), worker.AwaitTCP(ctx, service, time.Minute)); err != nil {
				return err
			}
			register, pay := restateDriver{client, "http://" + admin + "/deployments", fmt.Sprintf(`{"uri":"http://%s"}`, service)}, restateDriver{client, "http://" + ingress + "/Payment/pay", ""}
			if err := errors.Join(persist(ctx, register.Run), persist(ctx, pay.Run)); err != nil {
				return err
			}
			return b.compare(ctx, 2, b.through("Lockstep's native API, embedded etcd", lockstep, load.Native),
				side{"Restate, four durable steps", func(ctx context.Context) (load.Result, error) { return b.measureRestate(ctx, pay) }})
		})
	})
}

func (b *bench) measureRestate(ctx context.Context, pay load.Driver) (load.Result, error) {
	before, beforeErr := b.Counts(ctx)
	result, err := load.Run(ctx, pay, b.plan, func(string) {})
	after, afterErr := b.Counts(ctx)
	if calls, want := after.Sub(before), int64(result.TotalOK)*load.Branches; calls.Try < want || calls.Confirm < want {
		err = errors.Join(err, rig.ErrIncomplete)
	}
	return result, errors.Join(beforeErr, err, afterErr)
}

// persist repeats f for up to a minute, while a server starts.
func persist(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		if err := f(ctx); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(200 * time.Millisecond)
	}
}
