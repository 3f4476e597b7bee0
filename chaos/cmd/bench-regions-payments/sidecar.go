package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file compares the sidecar with the Go example, on the same table and the same transfers.

const (
	sidecarTable = `
table: credits
id: id
account_field: user
columns: {free: {min: 0}, held: {min: 0}, spent: {}}
`
	plansInFile = sidecarTable + `branches:
  spend:
    try: {free: -payload.amount, held: payload.amount}
    confirm: {held: -payload.amount, spent: payload.amount}
  earn:
    confirm: {free: payload.amount}
`
	plansInApplication = sidecarTable + "branches: {spend: {}, earn: {}}\n"
	sidecarOpening     = `{"id":%q,"row":{"free":%d}}`
)

// servePlan is the application. It runs in the benchmark's process, so the result excludes the speed of another language.
func servePlan(w http.ResponseWriter, r *http.Request) {
	var payload struct{ Amount int64 }
	if err := json.NewDecoder(r.Body).Decode(&payload); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	plan := `{"confirm":{"free":%d}}`
	if r.URL.Path == "/plans/spend" {
		plan = `{"try":{"free":-%d,"held":%[1]d},"confirm":{"held":-%[1]d,"spent":%[1]d}}`
	}
	if _, err := fmt.Fprintf(w, plan, payload.Amount); err != nil {
		log.Printf("answer a request for a plan: %v", err)
	}
}

func (b *benchmark) sidecar(ctx context.Context) error {
	application := httptest.NewServer(http.HandlerFunc(servePlan))
	defer application.Close()
	const example = "the Go example"
	kinds := []string{example, "plans in the file", "plans from an application"}
	files := map[string]string{kinds[1]: plansInFile, kinds[2]: plansInApplication}
	windows := map[string]bench.Window{}
	for _, kind := range slices.Repeat(kinds, b.Rounds) {
		var w bench.Window
		var err error
		if kind == example {
			w, err = b.transfersOn(ctx, b.Bin, creditsService, exampleOpening)
		} else {
			w, err = b.sidecarTransfers(ctx, files[kind], application.URL)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
		fmt.Printf("%s: %s\n", kind, w)
		windows[kind] = windows[kind].Add(w)
	}
	for _, kind := range kinds[1:] {
		b.targets.AtLeast("transfers through the sidecar with "+kind+", against "+example, "%.2f", windows[kind].PerSecond()/windows[example].PerSecond(), 0.7)
	}
	return nil
}

func (b *benchmark) sidecarTransfers(ctx context.Context, config, application string) (w bench.Window, _ error) {
	err := b.withSidecarFile(config+"app: "+application+"\n", func(service proc.Service) (err error) {
		w, err = b.transfersOn(ctx, b.Bin, service, sidecarOpening)
		return err
	})
	return w, err
}

// withSidecarFile gives f the service of a sidecar with a file.
func (b *benchmark) withSidecarFile(config string, f func(proc.Service) error) (err error) {
	file, err := os.CreateTemp(b.Dir, "sidecar-*.yaml")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(file.Name())) }()
	_, err = file.WriteString(config)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	service := creditsService
	service.Program = "lockstep-participants"
	service.Args = func(listen, db, _ string) []string {
		return []string{"sidecar", "--config", file.Name(), "--create-tables", "--listen", listen, "--db", db}
	}
	return f(service)
}
