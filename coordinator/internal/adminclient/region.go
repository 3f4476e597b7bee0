package adminclient

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/failover/conduct"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// CoordinatorStatus is one coordinator's result of Statuses.
type CoordinatorStatus struct {
	Address     string
	Coordinator Coordinator
	Status      RegionStatus
	Err         error
}

// Statuses asks all of a region's coordinators, in the order of the regions file. After the first response the others have Silence to answer.
func (c *Client) Statuses(ctx context.Context, region string) []CoordinatorStatus {
	bases := c.file.Regions[region].Admin
	out := make([]CoordinatorStatus, len(bases))
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	giveUp := func() {
		cancel(fmt.Errorf("no answer for %v, so it is frozen, overloaded or cut off: %w", Silence, context.Canceled))
	}
	var first sync.Once
	var all sync.WaitGroup
	for i, base := range bases {
		all.Go(func() {
			result, began := &out[i], time.Now()
			result.Address = base
			if result.Err = c.CallAt(ctx, base, http.MethodGet, "/v1/region/status", &result.Status); result.Err != nil {
				return
			}
			took := time.Since(began)
			result.Coordinator = Coordinator{Member: result.Status.Member, Version: result.Status.Version, RTTMillis: took.Milliseconds()}
			if now := result.Status.NowMillis; now != 0 {
				result.Coordinator.OffsetMillis = now - began.Add(took/2).UnixMilli()
			}
			c.last.Store(region, base)
			first.Do(func() { time.AfterFunc(Silence, giveUp) })
		})
	}
	all.Wait()
	return out
}

// Authorize fails unless a region accepts changes with the client's credentials.
func (c *Client) Authorize(ctx context.Context, region string) error {
	if _, err := c.Any(ctx, region, "/v1/region/status", nil); err != nil { // finds a coordinator that answers
		return err
	}
	_, err := c.send(ctx, http.MethodPost, c.Addresses(region)[0]+"/v1/authorize", nil)
	if HasStatus(err, http.StatusNotFound) { // Older coordinators check the role and then answer 404.
		return nil
	}
	return err
}

// Get implements reconcile.Asker.
func (c *Client) Get(ctx context.Context, region, path string) ([]byte, error) {
	return c.InTurn(ctx, region, http.MethodGet, path, nil)
}

// Post implements reconcile.Asker.
func (c *Client) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	return c.InTurn(ctx, region, http.MethodPost, path, body)
}

// Reached implements conduct.World. A region that does not answer has reached no seal.
func (c *Client) Reached(ctx context.Context, region string, seals map[int]*slot.Seal) map[int]bool {
	reached := map[int]bool{}
	body, err := json.Marshal(map[string]any{"seals": seals})
	if err != nil {
		return reached
	}
	var out struct{ Reached []int }
	if raw, err := c.Any(ctx, region, "/v1/region/reached", body); err == nil && json.Unmarshal(raw, &out) == nil {
		for _, n := range out.Reached {
			reached[n] = true
		}
	}
	return reached
}

// Canary implements conduct.World.
func (c *Client) Canary(ctx context.Context, region string, n int) error {
	_, err := c.Any(ctx, region, fmt.Sprintf("/v1/region/canary?slot=%d", n), []byte{})
	return err
}

// Freeze implements conduct.World for slots without an earlier failover.
func (c *Client) Freeze(ctx context.Context, lost, target string, epochs map[int]slot.Epoch) (map[int]*slot.Seal, error) {
	return c.FreezeAfter(ctx, lost, target, epochs, nil)
}

// FreezeAfter freezes a failed region's chains in the survivors' journals, and returns their seals. earlier has the slots' previous seals.
func (c *Client) FreezeAfter(ctx context.Context, lost, target string, epochs map[int]slot.Epoch, earlier map[int][]slot.Seal) (map[int]*slot.Seal, error) {
	type slotEpoch struct {
		Slot  int        `json:"slot"`
		Epoch slot.Epoch `json:"epoch"`
	}
	var slots []slotEpoch
	for _, n := range slices.Sorted(maps.Keys(epochs)) {
		slots = append(slots, slotEpoch{n, epochs[n]})
	}
	body, err := json.Marshal(map[string]any{"origin": lost, "slots": slots})
	if err != nil {
		return nil, err
	}
	responses := c.All(ctx, lost, "/v1/region/freeze", body, func(region string) time.Duration {
		if _, answered := c.last.Load(region); answered || region == target {
			return 0
		}
		return Silence
	})
	if err := responses[target].Err; err != nil {
		return nil, fmt.Errorf("region %s did not freeze its journal: %w", target, err)
	}
	marks := map[string][]conduct.Mark{}
	for region, response := range responses {
		var out struct {
			Marks []conduct.Mark `json:"marks"`
		}
		if response.Decode(&out) == nil { // Any other region applies the seal when it returns (ADR 9).
			marks[region] = conduct.CutOff(out.Marks, earlier)
		}
	}
	return conduct.SealsFor(target, epochs, marks)
}
