package balance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// This file freezes, closes and reopens a buyer.

type statusRequest struct {
	target
	Status string `json:"status"`
	Reason string `json:"reason"`
}

func (s *Service) setStatus(ctx context.Context, in statusRequest) (any, error) {
	in.Reason = strings.TrimSpace(in.Reason)
	if err := cmp.Or(in.check(core.KindBuyer), checkReason(in.Reason)); err != nil {
		return nil, err
	}
	if !slices.Contains([]string{core.StatusOpen, core.StatusFrozen, core.StatusClosed}, in.Status) {
		return nil, core.InvalidProblem("status", "it must be open, frozen or closed")
	}
	if in.Status == core.StatusClosed && s.options.CheckClose != nil {
		if err := s.options.CheckClose(ctx, in.ID); err != nil {
			return nil, err
		}
	}
	s.log.Info("a buyer's status is being set", "buyer", in.ID, "status", in.Status, "by", s.senderOf(ctx), "reason", in.Reason)
	var before string
	answer, err := handle(ctx, s, "", func(ctx context.Context, p *pass) (any, error) {
		buyer, err := p.read(ctx, core.AccountID(core.KindBuyer, "", in.ID))
		if err != nil {
			return nil, err
		}
		if status, _ := buyer.Status(); status != in.Status {
			before = status
		}
		// A hold may belong to a payment that was already answered.
		if in.Status == core.StatusClosed && s.mayHaveAnsweredEarly() && buyer.Available() == 0 && buyer.Holds > 0 {
			return nil, core.ErrBusy
		}
		return run[any](ctx, p, core.SetStatus{Buyer: in.ID, Status: in.Status})
	})
	if err != nil || s.options.RecordStatus == nil {
		return answer, err
	}
	if err := s.recordStatus(ctx, in, before); err != nil {
		return nil, core.InDoubtProblem("the status is set, but it is not in the audit trail yet; repeat the request: %v", err)
	}
	return answer, nil
}

// recordStatus follows the change, so that a freeze waits for nothing else. A repeat stores the same record. before may be unknown.
func (s *Service) recordStatus(ctx context.Context, in statusRequest, before string) error {
	buyer, err := s.openBuyer(ctx, in.ID)
	status, changes := buyer.Status()
	if wasSet := changes > 0 && (before != "" || status == in.Status); err != nil || !wasSet {
		return err
	}
	record := accounting.Action{
		ID: fmt.Sprint("status-", core.Digest([]string{in.ID, in.Status}), "-", changes), Type: "buyer.status", Buyer: in.ID,
		Author: accounting.Author{By: s.senderOf(ctx), Reason: in.Reason}, Old: accounting.Values{}, New: accounting.Values{"status": in.Status},
	}
	if before != "" {
		record.Old["status"] = before
	}
	return s.options.RecordStatus(ctx, record)
}
