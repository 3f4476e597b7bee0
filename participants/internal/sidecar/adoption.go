package sidecar

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/replicated"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file serves POST /adoption.

const maxNamedRows = 20

// adoptionReport says what has arrived in the other regions, and what has not.
type adoptionReport struct {
	Rows        int `json:"rows"`
	Adopted     int `json:"adopted"`
	Undelivered int `json:"undelivered"`
	// UndeliveredIDs has the first of those rows.
	UndeliveredIDs []string `json:"undelivered_ids,omitempty"`
	// Extended counts the open accounts that have adopted a further column.
	Extended int `json:"extended"`
	// HistoryRows counts the copies of history rows that the other regions have got.
	HistoryRows int64 `json:"history_rows,omitempty"`
	Complete    bool  `json:"complete"`
	// LeftBehind has the columns that the file does not list.
	LeftBehind []string `json:"left_behind"`
	Warnings   []string `json:"warnings,omitempty"`
}

// adopt continues where an interrupted request has stopped.
func (s *Sidecar) adopt(r *http.Request) (any, error) {
	ctx := r.Context()
	if err := s.refresh(ctx); err != nil {
		return nil, err
	}
	l := s.layout()
	if l.rowSecurityError != nil {
		return nil, problem(http.StatusConflict, "nothing was adopted: %v", l.rowSecurityError)
	}
	if hasNull, err := hasRow(ctx, s.table.db, "SELECT 1 FROM "+l.sql.SQL()+" WHERE NOT ("+l.key.isPresent()+") LIMIT 1"); err != nil {
		return nil, fmt.Errorf("look for rows without an id: %w", err)
	} else if hasNull {
		return nil, problem(http.StatusConflict, "a row has NULL in its id, so nothing was adopted; give it an id")
	}
	done, failure := s.accounts.AdoptRows(ctx, func(progress replicated.Adoption) {
		s.Log.Info("adopting rows", "rows", progress.Rows, "adopted", progress.Adopted, "undelivered", progress.Undelivered)
	})
	report := adoptionReport{Rows: done.Rows, Adopted: done.Adopted, Undelivered: done.Undelivered, Complete: done.Undelivered == 0, LeftBehind: l.leftBehind(), Warnings: l.findings.AtLeast(Warning)}
	undelivered, isPolled, err := s.accounts.Undelivered(ctx, min(done.Undelivered, maxNamedRows))
	report.UndeliveredIDs = undelivered
	switch {
	case done.Failed > 0:
		return nil, problem(http.StatusConflict, "%v. lockstep-participants table check names further rows. Correct them, and repeat the request", failure)
	case err == nil && done.Undelivered > 0 && done.Refused == 0 && (isPolled || failure != nil):
		return nil, problem(http.StatusServiceUnavailable, "%d of %d rows have not arrived in every region, among them %s. They stay queued, and lockstep region status names each cause. Remove it, and repeat the request. %s",
			done.Undelivered, done.Rows, strings.Join(undelivered, "; "), strings.Join(report.Warnings, ". "))
	case failure != nil, err != nil:
		return nil, errors.Join(failure, err)
	}
	if err := s.startIDs(ctx); err != nil {
		return nil, err
	}
	if report.Extended, err = s.adoptColumns(ctx); err != nil || !report.Complete { // A history row may refer to its account's row.
		return report, err
	}
	err = s.copyHistory(ctx, &report)
	return report, err
}

// historyCopier is the part of client.Client that copies history tables.
type historyCopier interface {
	CopyHistory(ctx context.Context, request *client.CopyHistoryRequest) (*client.CopyHistoryReply, error)
}

// copyHistory has the coordinator copy this region's history rows. The report is incomplete if some stay behind.
func (s *Sidecar) copyHistory(ctx context.Context, report *adoptionReport) error {
	warn := func(text string) {
		if report.Complete = false; !slices.Contains(report.Warnings, text) {
			report.Warnings = append(report.Warnings, text)
		}
	}
	keyless, err := s.layout().keylessHistory(ctx, s.table.db)
	if err != nil {
		return err
	}
	for _, text := range keyless {
		warn(text)
	}
	if hasRows, err := s.table.hasHistoryRows(ctx); err != nil || !hasRows {
		return err
	}
	copier, canCopy := s.Coordinator.(historyCopier)
	if !canCopy {
		warn("the history tables were not copied; start the sidecar with --coordinator, and repeat the request")
		return nil
	}
	for request := (&client.CopyHistoryRequest{Participant: s.Name}); ; {
		reply, err := copier.CopyHistory(ctx, request)
		if err != nil {
			return problem(http.StatusServiceUnavailable, "the accounts are adopted, but the history tables are not copied: %v. That needs this release in every sidecar and in the coordinator. Repeat the request", err)
		}
		report.HistoryRows += reply.GetCopied()
		if reply.GetProblem() != "" && len(report.Warnings) < maxNamedRows {
			warn(reply.GetProblem())
		}
		report.Complete = report.Complete && reply.GetProblem() == ""
		if request.Cursor = reply.GetCursor(); len(request.Cursor) == 0 {
			return nil
		}
	}
}

// hasHistoryRows also returns true for a table that cannot be read.
func (t *table) hasHistoryRows(ctx context.Context) (bool, error) {
	for from := new(history.RowCursor); from != nil; {
		list, err := t.ListHistoryRows(ctx, *from)
		if err != nil || len(list.Keys) > 0 || list.Problem != "" {
			return true, err
		}
		from = list.Next
	}
	return false, nil
}
