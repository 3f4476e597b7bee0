package sidecar

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

// This file collects the facts for a plan of a file with tables.

// rowPlanner is safe for concurrent use.
type rowPlanner struct {
	sidecar  *Sidecar
	tables   *tableSet
	adoption *rowAdoption
}

// plan is the branch.Planner. A caller that would not store every part gets no plan.
func (p rowPlanner) plan(ctx context.Context, request branch.PlanRequest) (_ json.RawMessage, err error) {
	config := p.sidecar.config
	_, isListed := config.Branches[request.Name]
	switch {
	case request.Key.Gid != "":
		return nil, invalid("branch %.80q can change several rows, so it runs only with the native Execute, at a coordinator with regions", request.Name)
	case !request.AcceptsParts:
		return nil, outage{errors.New("a file with tables needs this release in the coordinators")}
	case slices.Contains(config.RetiredBranches, request.Name):
		return nil, invalid("branch %s is retired", request.Name)
	case !isListed && request.Name != adoptBranch:
		return nil, invalid("the file lists no branch %.80q", request.Name)
	}
	object, err := decodePayload(request.Payload)
	if err != nil {
		return nil, err
	}
	edits := p.tables.newEdits()
	if request.Name == adoptBranch {
		err = p.adoption.plan(ctx, edits, request.Payload)
	} else {
		began := time.Now()
		err = p.planBranch(ctx, edits, request, object)
		p.sidecar.metrics.notePlan(request.Name, time.Since(began), err)
	}
	if err != nil {
		return nil, err
	}
	return edits.parts(config.Version)
}

func (p rowPlanner) planBranch(ctx context.Context, edits *rowEdits, request branch.PlanRequest, object map[string]any) error {
	if err := p.adoption.require(ctx); err != nil {
		return err
	}
	if account, isDue := object[dueField].(string); isDue {
		return p.planDue(ctx, edits, request.Name, account)
	}
	if err := p.sidecar.config.Branches[request.Name].checkPayload(object, ""); err != nil {
		return invalid("payload: %w", err)
	}
	if err := p.write(ctx, edits, request, object); err != nil {
		return err
	}
	return p.complete(ctx, edits, request.Name)
}

// write asks the file or the application.
func (p rowPlanner) write(ctx context.Context, edits *rowEdits, request branch.PlanRequest, object map[string]any) error {
	written, err := p.sidecar.write(ctx, request, object)
	if errors.Is(err, branch.ErrUnavailable) || errors.Is(err, barrier.ErrInvalid) {
		return err
	}
	if err == nil {
		err = edits.read(written)
	}
	if err != nil {
		return invalid("the plan of branch %s: %w", request.Name, err)
	}
	return nil
}

func (p rowPlanner) complete(ctx context.Context, edits *rowEdits, name string) error {
	if edits.refusal != "" {
		return nil
	}
	current, err := p.sidecar.readAllAtHome(ctx, edits.unknown())
	if err != nil {
		return outage{err}
	}
	if err := edits.complete(current); err != nil {
		return invalid("the plan of branch %s: %w", name, err)
	}
	for _, r := range edits.all {
		if r.inserted == nil {
			continue
		}
		if err := r.layout.admitRow(ctx, barrier.Reading(p.tables.db), r.id, *r.inserted); errors.Is(err, errRejected) {
			return invalid("the plan of branch %s: row %q of %s: %w", name, r.id, r.layout.Table, err)
		} else if err != nil {
			return outage{fmt.Errorf("check the new row of %s: %w", r.layout.Table, err)}
		}
	}
	return nil
}
