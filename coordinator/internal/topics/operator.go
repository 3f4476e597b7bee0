package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file has what an operator reads and changes. None of it needs a key.

// RegionalTopic is a topic whose subscribers may depend on the region that takes a message.
type RegionalTopic struct {
	Name string `json:"name"`
	// Subscribers counts them in each region that has moved its topics to the arbiter.
	Subscribers map[string]int `json:"subscribers,omitempty"`
	// Awaits has the other regions, each with the reason if that is known.
	Awaits map[string]string `json:"awaits,omitempty"`
}

// Regional returns the topics that are not shared, in the order of their names.
func Regional(ctx context.Context, a *arbiter.Arbiter, members []string) ([]RegionalTopic, error) {
	state, stateErr := table{a}.imports(ctx)
	rows, rowsErr := table{a}.rows(ctx)
	if err := errors.Join(stateErr, rowsErr); err != nil {
		return nil, err
	}
	names, awaits := map[string]bool{}, map[string]string{}
	for _, region := range state.missing(members) {
		report, err := table{a}.waiting(ctx, region)
		if err != nil {
			return nil, err
		}
		awaits[region] = report.Why
		for _, name := range report.Topics {
			names[name] = true
		}
	}
	byName := map[string]row{}
	for _, r := range rows {
		byName[r.name] = *r
		if r.isRegional() {
			names[r.name] = true
		} else if r.Chosen {
			delete(names, r.name)
		}
	}
	var regional []RegionalTopic
	for _, name := range slices.Sorted(maps.Keys(names)) {
		regional = append(regional, RegionalTopic{Name: name, Subscribers: countSubscribers(new(byName[name]), state, members), Awaits: awaits})
	}
	return regional, nil
}

func countSubscribers(r *row, state imports, members []string) map[string]int {
	counts := map[string]int{}
	for _, region := range r.regions(members) {
		if state.has(region) {
			counts[region] = r.effective(region).Subscribers
		}
	}
	return counts
}

// The errors of PlanChoice.
var (
	ErrUnknownTopic = errors.New("no such topic in the arbiter")
	ErrNotImported  = errors.New("the region has not moved its topics to the arbiter")
)

// Choice gives one region's list of a topic to all regions.
type Choice struct {
	// IsShared means that there is nothing to choose.
	IsShared bool
	// Subscribers counts them in each region that has imported, before the choice.
	Subscribers map[string]int

	table  table
	chosen *row
}

// PlanChoice changes nothing.
func PlanChoice(ctx context.Context, a *arbiter.Arbiter, members []string, name, from string) (*Choice, error) {
	r, state, err := table{a}.read(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case !state.has(from):
		return nil, ErrNotImported
	case r.rev == 0:
		return nil, ErrUnknownTopic
	}
	isFinal := r.Chosen || len(state.missing(members)) == 0
	choice := &Choice{IsShared: isFinal && !r.isRegional(), Subscribers: countSubscribers(r, state, members), table: table{a}, chosen: r}
	r.choose(from)
	return choice, nil
}

// Apply makes the choice, and checks that the topic is shared. It returns arbiter.ErrChanged if the topic has changed since the plan.
func (c *Choice) Apply(ctx context.Context) error {
	if err := c.table.write(ctx, c.chosen); err != nil {
		return err
	}
	r, _, err := c.table.read(ctx, c.chosen.name)
	if err != nil {
		return fmt.Errorf("the choice was written, but not checked: %w", err)
	}
	if r.isRegional() || !r.Chosen {
		return errors.New("the choice was written, but the arbiter no longer has it")
	}
	return nil
}
