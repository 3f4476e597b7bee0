package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// mendAccount sends a finding's repair to its participant. For an import it first fetches the source's current record.
func (r *Repairer) mendAccount(ctx context.Context, f *findings.Finding) (string, error) {
	var order findings.AccountRepair
	if err := json.Unmarshal(f.Evidence, &order); err != nil {
		return "", fmt.Errorf("the finding's evidence: %w", err)
	}
	switch order.Do {
	case "import":
	case "unblock":
		if err := r.restoreReleasedHolds(ctx, f); err != nil {
			return "", err
		}
		fallthrough
	case "fence", "track", "format":
		return r.atParticipant(ctx, f, protocol.Repair)
	default:
		return r.atParticipant(ctx, f, protocol.Mend)
	}
	send := func(region string, request findings.AccountRepair) (_ string, err error) {
		at := *f
		at.Region = region
		if at.Evidence, err = json.Marshal(request); err != nil {
			return "", err
		}
		return r.atParticipant(ctx, &at, protocol.Mend)
	}
	source, err := send(order.From, findings.AccountRepair{Do: "export", Account: order.Account, Transfer: order.Transfer})
	if err != nil {
		return "", fmt.Errorf("read account %s in %s: %w", order.Account, order.From, err)
	}
	order.Source = json.RawMessage(source)
	return send(f.Region, order)
}

// restoreReleasedHolds gives a ledger the holds of the slot's last release again, because a refused adoption may have skipped some.
func (r *Repairer) restoreReleasedHolds(ctx context.Context, f *findings.Finding) error {
	type release struct {
		Epoch slot.Epoch
		Data  json.RawMessage
	}
	owner := r.Owners[f.Slot]
	if owner.Region != f.Region || owner.Forced() {
		return nil
	}
	var last release
	for _, region := range r.Regions {
		endpoint := r.Participants(region)[f.Participant]
		if endpoint == "" {
			continue
		}
		raw, status, err := r.Call(ctx, nil, http.MethodGet, fmt.Sprintf("%s"+protocol.Released+"?slot=%d&epoch=%d&last=true", endpoint, f.Slot, owner.Epoch), nil, nil)
		var found release
		if err == nil {
			err = json.Unmarshal(raw, &found)
		}
		if err != nil && status != http.StatusNotFound {
			return err
		}
		if found.Epoch > last.Epoch {
			last = found
		}
	}
	var source struct{ Holds []json.RawMessage }
	if last.Data != nil {
		if err := json.Unmarshal(last.Data, &source); err != nil {
			return fmt.Errorf("the release of slot %d: %w", f.Slot, err)
		}
	}
	for holds := range slices.Chunk(source.Holds, messages.InspectAtOnce) {
		order := *f
		findings.Propose(&order, "", map[string]any{"do": "holds", "account": f.Account, "source": map[string]any{"holds": holds}})
		if _, err := r.atParticipant(ctx, &order, protocol.Mend); err != nil {
			return err
		}
	}
	return nil
}

// removeUnreplicated carries out an operator's decision. The participant refuses it if it has become the account's home.
func (r *Repairer) removeUnreplicated(ctx context.Context, f *findings.Finding) (string, error) {
	var order findings.Removal
	if err := json.Unmarshal(f.Evidence, &order); err != nil {
		return "", fmt.Errorf("the finding's evidence: %w", err)
	}
	lacking, err := r.NotPosted(ctx, nil, messages.Place{Region: f.Region, Participant: f.Participant}, []messages.BranchKey{{Gid: f.Gid, Branch: f.Branch}})
	if err != nil {
		return "", err
	}
	if len(lacking) == 0 {
		return "", fmt.Errorf("%w: %s has the posting by now; scan again", remote.ErrRefused, f.Region)
	}
	atReplica := *f
	atReplica.Region = order.Region
	outcome, err := r.atParticipant(ctx, &atReplica, protocol.Mend)
	if err != nil {
		return "", err
	}
	var answer struct {
		NeedsImport bool `json:"needs_import"`
	}
	if err := json.Unmarshal([]byte(outcome), &answer); err != nil {
		return "", fmt.Errorf("decode the answer of %s in %s: %w", f.Participant, order.Region, err)
	}
	if !answer.NeedsImport {
		return outcome, nil
	}
	if atReplica.Evidence, err = json.Marshal(findings.AccountRepair{Do: "import", Account: f.Account, From: f.Region}); err != nil {
		return "", err
	}
	if outcome, err = r.mendAccount(ctx, &atReplica); err != nil {
		return "", fmt.Errorf("the posting's entry is removed in %s, but the account's state still includes it; repeat this decision to copy the state from %s: %w", order.Region, f.Region, err)
	}
	return outcome, nil
}
