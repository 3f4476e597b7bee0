package dev

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local/web"
)

// This file lets a second lockstep dev ask the running one to lose or return a region.

// Request is what Ask asks for.
type Request struct {
	// Return starts the region again. Otherwise it is killed.
	Return bool
	Region string
	// Manual leaves the failover or the recovery to the user. AtRisk is the failover's policy.
	Manual bool
	AtRisk string
	// EraseDisks also deletes the killed region's data.
	EraseDisks bool
}

// Ask sends a request to the lockstep dev that runs on a directory, and returns what it has done.
func Ask(ctx context.Context, dir string, ask Request) (string, error) {
	state, err := readDevState(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("lockstep dev does not run on %s; start it, or give its --data-dir", dir)
	} else if err != nil {
		return "", err
	}
	query := url.Values{"return": {fmt.Sprint(ask.Return)}, "region": {ask.Region}, "manual": {fmt.Sprint(ask.Manual)}, "at-risk": {ask.AtRisk}, "erase-disks": {fmt.Sprint(ask.EraseDisks)}}
	status, answer, err := web.Request{Method: http.MethodPut, URL: "http://" + state.Addresses["control"] + "/?" + query.Encode()}.Send(ctx)
	switch {
	case errors.Is(err, context.Canceled):
		return "", fmt.Errorf("stopped waiting for lockstep dev: %w", err)
	case err != nil:
		return "", fmt.Errorf("lockstep dev does not run on %s: %w", dir, err)
	case status != http.StatusOK:
		return "", errors.New(strings.TrimSpace(string(answer)))
	}
	return string(answer), nil
}

// serve takes PUT, which a web page cannot send to another origin without permission.
func (d *dev) serve(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /", func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		done, err := d.carryOut(ctx, Request{Return: query.Get("return") == "true", Region: query.Get("region"), Manual: query.Get("manual") == "true", AtRisk: query.Get("at-risk"),
			EraseDisks: query.Get("erase-disks") == "true"})
		if err != nil {
			http.Error(w, done+err.Error(), http.StatusConflict)
			return
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if _, err := fmt.Fprint(w, done); err != nil {
			d.say("The command that asked for this did not get the answer: %v", err)
		}
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return server.Close()
	}
}

// carryOut continues an earlier request that has failed, so a request can be repeated.
func (d *dev) carryOut(ctx context.Context, ask Request) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case !slices.Contains(devRegions, ask.Region):
		return "", fmt.Errorf("there is no region %q; the regions are %s", ask.Region, strings.Join(devRegions, " and "))
	case d.state.Lost != "" && d.state.Lost != ask.Region:
		return "", fmt.Errorf("region %[1]s is lost; first run: lockstep dev return %[1]s", d.state.Lost)
	case ask.Return && d.state.Lost == "":
		return "", fmt.Errorf("region %s is not lost", ask.Region)
	case ask.Return:
		return d.bringBack(ctx, ask)
	}
	return d.lose(ctx, ask)
}

func (d *dev) lose(ctx context.Context, ask Request) (_ string, err error) {
	var databases []devDatabase
	if ask.EraseDisks {
		if databases, err = d.erasableDatabases(ask.Region); err != nil {
			return "", err
		}
		d.state.Erased = true
	}
	d.state.Lost = ask.Region
	if err := d.state.save(d.Dir); err != nil {
		return "", err
	}
	d.region(ask.Region).Kill()
	done := fmt.Sprintf("Every process of %s was killed.\n", ask.Region)
	if ask.EraseDisks {
		if err := d.erase(ctx, ask.Region, databases); err != nil {
			return done, err
		}
		done += "Its disks were erased.\n"
	}
	d.say("Region %s is lost.", ask.Region)
	if ask.Manual {
		return done, nil
	}
	if d.state.Survive {
		out, err := d.awaitStatus(ctx, "the coordinators have failed it over", isFailedOver)
		return done + out, err
	}
	target := devRegions[1-slices.Index(devRegions, ask.Region)]
	out, err := d.launcher.Run(ctx, "region", "failover", "--from", ask.Region, "--to", target, "--at-risk", ask.AtRisk,
		"--fenced-by", "power", "--plan", "any", "--reason", "lockstep dev", "--confirm-region", ask.Region)
	return done + out, err
}

func (d *dev) bringBack(ctx context.Context, ask Request) (done string, err error) {
	if r := d.region(ask.Region); !r.Coordinators[0].Alive() {
		if err := d.launcher.StartRegion(ctx, r); err != nil {
			r.Kill()
			return "", err
		}
	}
	done = fmt.Sprintf("Region %s runs again.\n", ask.Region)
	if !ask.Manual {
		out, err := d.recoverRegion(ctx, ask.Region)
		if done += out; err != nil {
			return done, err
		}
	}
	d.state.Lost, d.state.Erased = "", false
	d.say("Region %s has returned.", ask.Region)
	return done, d.state.save(d.Dir)
}

func (d *dev) recoverRegion(ctx context.Context, region string) (string, error) {
	if !d.state.Survive {
		args := []string{"region", "recover", region, "--reason", "lockstep dev"}
		if d.state.Erased {
			args = append(args, "--disks-lost", "--confirm-region", region)
		}
		return d.launcher.Run(ctx, args...)
	}
	out, err := d.awaitStatus(ctx, "it has rejoined", hasAllRegions)
	return out + fmt.Sprintf("Its slots move back once it has been healthy for %v, or for ten minutes or more after a relapse.\n", devFailbackAfter), err
}
