package control

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Raised is the result of RaiseEpochs.
type Raised struct {
	// Highest is the highest epoch that any process has seen. Floor is the lowest new epoch.
	Highest, Floor slot.Epoch
	// Moved counts the slots whose owner changed after the backup.
	Moved int
}

// RaiseEpochs makes an arbiter safe to use after it was restored from a backup. It raises every epoch above any that a coordinator or
// participant has seen, and gives each slot to its latest owner. The regions in without are not asked. It is safe to repeat.
func (s Recovery) RaiseEpochs(ctx context.Context, a Actor, without []string, dryRun bool) (*Raised, error) {
	if err := authorize(a); err != nil {
		return nil, err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	dep, err := s.Arbiter.Deployment(ctx)
	if err != nil {
		return nil, err
	}
	for _, name := range without {
		if dep.Index(name) == 0 {
			return nil, invalid("without", "%q is not one of %s", name, strings.Join(dep.Regions, ", "))
		}
	}
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return nil, err
	}
	operation, err := s.inProgress(ctx, owners)
	if err != nil {
		return nil, err
	}
	seen := &seenEpochs{seals: map[int][]slot.Seal{}}
	for n, owner := range owners {
		if seen.add(n, owner.Epoch); owner.Status == slot.Taken {
			operation = "a failover has taken slots that are not served yet"
		}
	}
	if operation != "" {
		return nil, fail(Busy, resumeOrAbort, "%s, according to the backup: end it first", operation)
	}
	if err := s.collectEpochs(ctx, dep.Members(), without, seen); err != nil {
		return nil, fail(Unavailable, Action{Kind: LeaveOut, Note: "only for a region that is permanently lost"}, "%w; every region must report its epochs", err)
	}
	floor, changes := raise(&dep, owners, seen)
	out := &Raised{Highest: slices.Max(seen.highest[:]), Floor: floor}
	for _, change := range changes {
		if change.To.Region != change.From.Region {
			out.Moved++
		}
	}
	if dryRun {
		return out, nil
	}
	if err := s.audited(ctx, a, "restored", fmt.Sprintf("epochs start at %d, %d slots had moved since the backup, not asked: %v", floor, out.Moved, without), func() error {
		// First record that a missing decision proves nothing. If interrupted after that, the arbiter only claims to know less.
		if err := s.Arbiter.Restored(ctx, floor); err != nil {
			return err
		}
		if err := s.Arbiter.PutSeals(ctx, seen.seals); err != nil {
			return err
		}
		return s.changeOwners(ctx, changes)
	}); err != nil {
		return out, fail(Incomplete, Action{Kind: Repeat, Note: "it may be repeated"}, "%w", err)
	}
	return out, nil
}

// seenEpochs collects what coordinators and participants know about each slot.
type seenEpochs struct {
	// highest is the highest epoch. owned leaves out the epochs between a release and the next owner.
	highest, owned [slot.Count]slot.Epoch
	// owners holds the newest owner that any coordinator knows.
	owners slot.Map
	seals  map[int][]slot.Seal
}

func (s *seenEpochs) addCoordinator(epochs []slot.Epoch, owners []slot.Owner, seals map[int][]slot.Seal) {
	for n, epoch := range epochs {
		s.add(n, epoch)
	}
	for n, o := range owners[:min(len(owners), slot.Count)] {
		s.add(n, o.Epoch)
		if o.Epoch > s.owners[n].Epoch {
			s.owners[n] = o
		}
		if o.Seal != nil && o.Status != slot.Sealed {
			s.addSeal(n, *o.Seal)
		}
	}
	for n, list := range seals {
		for _, seal := range list {
			s.addSeal(n, seal)
		}
	}
}

func (s *seenEpochs) addSeal(n int, seal slot.Seal) {
	if n >= 0 && n < slot.Count && !slices.ContainsFunc(s.seals[n], func(have slot.Seal) bool { return have.Epoch == seal.Epoch }) {
		s.seals[n] = append(s.seals[n], seal)
	}
}

func (s *seenEpochs) add(n int, e slot.Epoch) {
	if n < 0 || n >= slot.Count {
		return
	}
	s.highest[n] = max(s.highest[n], e)
	if e.Region() != 0 {
		s.owned[n] = max(s.owned[n], e)
	}
}

// raise returns the lowest new epoch and every slot's change. A slot keeps the seal and recovery state that its owner's coordinators
// know, because those may be newer than the backup.
func raise(dep *arbiter.Deployment, owners *slot.Map, s *seenEpochs) (floor slot.Epoch, changes []arbiter.Change) {
	highest := slices.Max(s.highest[:])
	floor = highest - highest%100 + 100
	for n, from := range owners {
		region := dep.Name(s.owned[n].Region())
		if region == "" {
			region = from.Region
		}
		to := slot.Owner{Region: region, Epoch: floor + slot.Epoch(dep.Index(region)), Status: slot.Active, Seal: from.Seal}
		switch known := s.owners[n]; {
		case known.Epoch == s.owned[n] && known.Region == region && known.Status == slot.Active:
			to.Seal, to.Lost, to.Risk, to.Losses = known.Seal, known.Lost, known.Risk, known.Losses
		case region != from.Region:
			to.Seal = nil // It was written after the backup, and no coordinator reports it.
		default:
			to.Lost, to.Risk, to.Losses = from.Lost, from.Risk, from.Losses
		}
		changes = append(changes, arbiter.Change{Slot: n, From: from, To: to})
	}
	return floor, changes
}

// collectEpochs asks every coordinator and every fenced participant.
func (s Recovery) collectEpochs(ctx context.Context, regions, without []string, seen *seenEpochs) error {
	for _, region := range regions {
		if slices.Contains(without, region) {
			continue
		}
		for _, base := range s.File.Regions[region].Admin {
			var out struct {
				Epochs []slot.Epoch        `json:"epochs"`
				Owners []slot.Owner        `json:"owners"`
				Seals  map[int][]slot.Seal `json:"seals"`
			}
			if err := s.Regions.CallAt(ctx, base, http.MethodGet, "/v1/region/epochs", &out); err != nil {
				return fmt.Errorf("a coordinator of region %s does not answer: %w", region, err)
			}
			seen.addCoordinator(out.Epochs, out.Owners, out.Seals)
		}
	}
	all, err := s.databases(ctx)
	for _, p := range all {
		for region, endpoint := range p.Endpoints {
			if p.Can == nil || !p.Can.Fenced || slices.Contains(without, region) {
				continue
			}
			var rows []struct {
				Slot  int        `json:"slot"`
				Epoch slot.Epoch `json:"epoch"`
			}
			if err := s.getFromParticipant(ctx, endpoint, protocol.State, s.Regions.Timeout(), &rows); err != nil {
				return fmt.Errorf("participant %s in %s: %w", p.Name, region, err)
			}
			for _, row := range rows {
				seen.add(row.Slot, row.Epoch)
			}
		}
	}
	return err
}
