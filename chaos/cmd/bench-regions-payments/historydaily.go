package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

// This file times the daily report.

const (
	// reportedPayments gives the current day the same content in both cases.
	reportedPayments = 200
	reportRequests   = 31
)

func (s *historyCase) dailyReports(ctx context.Context) error {
	client := bench.NewHTTP(nil)
	defer client.CloseIdleConnections()
	if err := s.awaitOpening(ctx, client); err != nil {
		return err
	}
	var settings struct{ Zone string }
	if err := s.getFromEast(ctx, client, "/settings", &settings); err != nil {
		return err
	}
	zone, err := time.LoadLocation(settings.Zone)
	if err != nil {
		return fmt.Errorf("the settings' zone: %w", err)
	}
	today := time.Now().In(zone)
	ended := today.Add(-10*time.Minute).AddDate(0, 0, -1)
	first, err := s.timeReport(ctx, client, ended, 1)
	if err != nil {
		return err
	}
	for n := range reportedPayments {
		if _, err := s.pay(ctx, n); err != nil {
			return err
		}
	}
	if err := s.replicated(ctx); err != nil {
		return err
	}
	if s.ended, err = s.timeReport(ctx, client, ended, reportRequests); err != nil {
		return err
	}
	if s.current, err = s.timeReport(ctx, client, today, reportRequests); err != nil {
		return err
	}
	fmt.Printf("the daily reading of everything: %.1f s; the report of an ended day: %.1f ms; of the current day: %.1f ms\n", first.Seconds(), 1000*s.ended.Seconds(), 1000*s.current.Seconds())
	return nil
}

// awaitOpening returns when the books have the buyers' money of the history, which the service sums after its first start.
func (s *historyCase) awaitOpening(ctx context.Context, client bench.HTTP) error {
	return bench.Await(ctx, time.Second, func() error {
		var trail struct{ Actions []struct{ Type string } }
		if err := s.getFromEast(ctx, client, "/audit?routine=false", &trail); err != nil {
			return err
		}
		if !slices.Contains(trail.Actions, struct{ Type string }{"books.opened"}) {
			return errors.New("the opening balance is not posted")
		}
		return nil
	})
}

// timeReport returns the median time of a balanced report.
func (s *historyCase) timeReport(ctx context.Context, client bench.HTTP, day time.Time, requests int) (time.Duration, error) {
	var times []time.Duration
	for range requests {
		var report struct {
			Balanced bool
			Faults   []string
		}
		began := time.Now()
		if err := s.getFromEast(ctx, client, "/reports/"+day.Format(time.DateOnly), &report); err != nil {
			return 0, err
		}
		times = append(times, time.Since(began))
		if !report.Balanced {
			return 0, fmt.Errorf("the report of %s is not balanced: %q", day.Format(time.DateOnly), report.Faults)
		}
	}
	return stats.Percentile(times, 50), nil
}

func (s *historyCase) getFromEast(ctx context.Context, client bench.HTTP, path string, answer any) error {
	response, err := client.Send(ctx, http.MethodGet, "http://"+s.east.Wallet.Addr+path, "", "")
	if err != nil {
		return fmt.Errorf("GET %s: %w", path, err)
	}
	if response.Status != http.StatusOK {
		return fmt.Errorf("GET %s: %s", path, response)
	}
	return json.Unmarshal(response.Body, answer)
}
