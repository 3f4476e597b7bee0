package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/internal/topics"
	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// This file reports the DTM topics that are still regional, and lets an operator choose their subscribers.

const topicsRunbook = "reference/dtm.md#topics"

// ChooseTopicRequest gives one region's subscribers of a topic to all regions.
type ChooseTopicRequest struct {
	Topic  string `json:"topic"`
	From   string `json:"from"`
	Why    string `json:"why,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// ChosenTopic is the result of a choice.
type ChosenTopic struct {
	// WasShared means that the regions already had one list, so that nothing was written.
	WasShared bool `json:"was_shared"`
	// Subscribers counts them before the choice, in each region that has moved its topics to the arbiter.
	Subscribers map[string]int `json:"subscribers"`
}

// ChooseTopic makes a regional topic shared. It discards the other regions' lists.
func (s Membership) ChooseTopic(ctx context.Context, a Actor, req ChooseTopicRequest) (*ChosenTopic, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	if err := knownRegions(&dep, req.From); err != nil {
		return nil, err
	}
	showStatus := Action{Kind: ShowStatus, Note: "it names the regional topics"}
	choice, err := topics.PlanChoice(ctx, s.Arbiter, dep.Members(), req.Topic, req.From)
	switch {
	case errors.Is(err, topics.ErrUnknownTopic):
		return nil, fail(NotFound, showStatus, "the arbiter has no topic %q; nothing was changed", req.Topic)
	case errors.Is(err, topics.ErrNotImported):
		return nil, fail(Conflict, showStatus, "%s has not moved its topics to the arbiter, which needs --survive region and the newest record format; nothing was changed", req.From)
	case err != nil:
		return nil, err
	}
	out := &ChosenTopic{WasShared: choice.IsShared, Subscribers: choice.Subscribers}
	if req.DryRun || choice.IsShared {
		return out, nil
	}
	description := fmt.Sprintf("%s: topic %q gets the list of %s; its subscribers were %s", cmp.Or(req.Why, NoReason), req.Topic, req.From, SubscriberCounts(choice.Subscribers))
	err = s.audited(ctx, a, "choose-topic", description, func() error { return choice.Apply(ctx) })
	if errors.Is(err, arbiter.ErrChanged) {
		return nil, fail(Conflict, showStatus, "the topic changed meanwhile, so no list was chosen; compare the lists and repeat the command: %w", err)
	}
	return out, err
}

// SubscriberCounts returns a phrase such as "2 in east and 1 in west".
func SubscriberCounts(counts map[string]int) string {
	var phrases []string
	for _, region := range slices.Sorted(maps.Keys(counts)) {
		phrases = append(phrases, fmt.Sprintf("%d in %s", counts[region], region))
	}
	return joinWithAnd(phrases)
}

// addRegionalTopics must precede Survival.except. A topic that cannot be read must not hide the rest of the status.
func (s Monitor) addRegionalTopics(ctx context.Context, status *Status, found *Survival) {
	var members []string
	for _, r := range status.Regions {
		members = append(members, r.Region)
	}
	var err error
	if found.RegionalTopics, err = topics.Regional(ctx, s.Arbiter, members); err != nil {
		found.exceptions = append(found.exceptions, "the DTM topics could not be read: "+err.Error())
	} else if len(found.RegionalTopics) > 0 {
		names := text.First(found.RegionalTopics, func(t topics.RegionalTopic) string { return topicName(t.Name) })
		found.exceptions = append(found.exceptions, "a region's loss may change the subscribers of these DTM topics: "+names)
	}
}

func topicName(name string) string { return text.Escape(text.Shorten(name, 200)) }

// addTopics has an issue for each topic that needs a choice, and one for all that wait for a region's import.
func (l *issueList) addTopics(regional []topics.RegionalTopic) {
	if len(regional) > 0 && len(regional[0].Awaits) > 0 {
		l.addWaitingTopics(regional)
		return
	}
	for _, t := range regional {
		action := Action{Kind: ChooseTopic, ID: t.Name, Note: "compare the regions' lists first"}
		l.add(rankRedundancy, topicsRunbook, action, "the DTM topic %s is regional until you choose one list; its subscribers are %s", topicName(t.Name), SubscriberCounts(t.Subscribers))
	}
}

func (l *issueList) addWaitingTopics(regional []topics.RegionalTopic) {
	var names, reasons []string
	for _, t := range regional {
		names = append(names, topicName(t.Name))
	}
	action, awaits := Action{Kind: ShowStatus}, regional[0].Awaits
	for _, region := range slices.Sorted(maps.Keys(awaits)) {
		why := cmp.Or(awaits[region], "it must first run with --survive region")
		reasons = append(reasons, fmt.Sprintf("%s has not moved its topics to the arbiter, because %s", region, text.Escape(why)))
		if why == topics.NeedsFormat {
			action.Kind = UpgradeFormat
		}
	}
	l.add(rankRedundancy, topicsRunbook, action, "these DTM topics are regional: %s; %s", strings.Join(names, ", "), strings.Join(reasons, "; "))
}
