package proc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file observes a deployment with --survive region through its arbiter, which is much cheaper than starting the CLI.

// SurviveFlags turn the mode on, with a short wait before the first failback.
var SurviveFlags = []string{"--survive", "region", "--failback-after", "5s"}

// Survival is the arbiter's record of the regions.
type Survival struct {
	survival.Roster
	// Active counts the slots that each region serves.
	Active map[string]int
	// Unrecovered counts the slots whose failed owner has not been recovered.
	Unrecovered int
}

// IsCurrent reports whether a region may take slots.
func (s Survival) IsCurrent(region string) bool { return s.Regions[region].State == survival.Current }

// ServesAllSlots reports whether every slot is active in a current region.
func (s Survival) ServesAllSlots() bool {
	served := 0
	for region, n := range s.Active {
		if s.IsCurrent(region) {
			served += n
		}
	}
	return served == slot.Count
}

// IsSettled reports whether every region is current and has had its failback. It excuses the failback after a relapse, which waits ten minutes.
func (s Survival) IsSettled() bool {
	for _, m := range s.Regions {
		if m.Displaced && survival.FailbackWait(m, 0) == 0 {
			return false
		}
	}
	return s.IsRecovered()
}

// IsRecovered reports whether every region is current, and every slot is served. A failback may still be due.
func (s Survival) IsRecovered() bool {
	for region := range s.Regions {
		if !s.IsCurrent(region) {
			return false
		}
	}
	return s.Phase == survival.On && s.Unrecovered == 0 && s.ServesAllSlots()
}

func askMember(ctx context.Context, member *Node, ask func(context.Context, *clientv3.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{member.Addr}, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	if err := errors.Join(ask(ctx, client), client.Close()); err != nil {
		return fmt.Errorf("ask %s: %w", member.Name, err)
	}
	return nil
}

// AskArbiter asks the first member of the arbiter that runs. It gives ask three seconds.
func (d *Deployment) AskArbiter(ctx context.Context, ask func(context.Context, *arbiter.Arbiter) error) error {
	i := slices.IndexFunc(d.Arbiter, (*Node).Runs)
	if i < 0 {
		return errors.New("no member of the arbiter runs")
	}
	return askMember(ctx, d.Arbiter[i], func(ctx context.Context, client *clientv3.Client) error { return ask(ctx, arbiter.New(client, nil)) })
}

func (d *Deployment) pollSurvival(ctx context.Context, poll *arbiter.OwnersPoll) (Survival, error) {
	s := Survival{Active: map[string]int{}}
	err := d.AskArbiter(ctx, func(ctx context.Context, a *arbiter.Arbiter) (err error) {
		if s.Roster, _, err = a.Roster(ctx); err != nil {
			return err
		}
		owners, err := poll.Read(ctx, a)
		if err != nil {
			return err
		}
		for _, o := range owners {
			if o.Status == slot.Active {
				s.Active[o.Region]++
			}
			if o.Lost != 0 {
				s.Unrecovered++
			}
		}
		return nil
	})
	return s, err
}

// AwaitSurvival returns the first reading for which a condition holds.
func (d *Deployment) AwaitSurvival(ctx context.Context, limit time.Duration, holds func(Survival) bool) (Survival, error) {
	var poll arbiter.OwnersPoll
	for end := time.Now().Add(limit); ; time.Sleep(400 * time.Millisecond) {
		s, err := d.pollSurvival(ctx, &poll)
		if err == nil && holds(s) {
			return s, nil
		}
		if ctx.Err() != nil || time.Now().After(end) {
			return s, errors.Join(fmt.Errorf("not within %v: the arbiter has %+v", limit, s), err, ctx.Err())
		}
	}
}

// AwaitProtection waits until the deployment would survive a region.
func (d *Deployment) AwaitProtection(ctx context.Context) error {
	_, err := d.AwaitSurvival(ctx, 2*time.Minute, Survival.IsSettled)
	return err
}

// ArbiterWrites returns the arbiter's revision, which counts its transactions that have written.
func (d *Deployment) ArbiterWrites(ctx context.Context) (revision int64, err error) {
	err = askMember(ctx, d.Arbiter[0], func(ctx context.Context, client *clientv3.Client) error {
		response, err := client.Get(ctx, arbiter.Prefix)
		if err == nil {
			revision = response.Header.Revision
		}
		return err
	})
	return revision, err
}

// MoveArbiterLeader makes a member the leader. All members must run.
func (d *Deployment) MoveArbiterLeader(ctx context.Context, to *Node) error {
	var target uint64
	for _, member := range append([]*Node{to}, d.Arbiter...) {
		leads := false
		err := askMember(ctx, member, func(ctx context.Context, client *clientv3.Client) error {
			status, err := client.Status(ctx, member.Addr)
			if err != nil {
				return err
			}
			if member == to {
				target = status.Header.MemberId
			}
			if leads = status.Leader == status.Header.MemberId; leads && member != to {
				_, err = client.MoveLeader(ctx, target)
			}
			return err
		})
		if err != nil || leads {
			return err
		}
	}
	return errors.New("the arbiter has no leader")
}
