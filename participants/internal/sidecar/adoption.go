package sidecar

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/replicated"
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
	Extended int  `json:"extended"`
	Complete bool `json:"complete"`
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
	report.Extended, err = s.adoptColumns(ctx)
	return report, err
}
