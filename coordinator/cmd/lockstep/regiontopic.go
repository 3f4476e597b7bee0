package main

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
)

type regionChooseTopicCmd struct {
	Topic string `arg:"" help:"The DTM topic."`
	From  string `help:"The region whose subscribers all regions get." required:"" placeholder:"REGION"`
	orderFlags
}

// Run makes the topic shared.
func (c *regionChooseTopicCmd) Run(e *env) error { return c.with(e, c.run) }

func (c *regionChooseTopicCmd) run(e *env, o *opened) error {
	result, err := o.Membership().ChooseTopic(e.ctx, actor(c.Who), control.ChooseTopicRequest{Topic: c.Topic, From: c.From, Why: c.Why, DryRun: c.DryRun})
	if err != nil {
		return err
	}
	counts := control.SubscriberCounts(result.Subscribers)
	outcome := fmt.Sprintf("now has the list of %s in every region; its subscribers were %s", c.From, counts)
	if result.WasShared {
		outcome = "already has one list in every region; nothing was changed"
	} else if c.DryRun {
		outcome = fmt.Sprintf("would get the list of %s in every region; its subscribers are %s; nothing was changed", c.From, counts)
	}
	_, err = fmt.Fprintln(e.out, "topic", shown(c.Topic), outcome)
	return err
}
