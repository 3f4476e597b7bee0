package checkout

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// ErrNoReport means that the service's release or data format has no daily report.
var ErrNoReport = errors.New("the service has no daily report")

// Totals are the closing figures of a daily report in one currency.
type Totals struct {
	// Money that has come in is positive, and money that has gone out is negative.
	Channels, Bank, Payouts, Exchange int64
	BroughtForward                    int64 `json:"brought_forward"`
	// These say whose money it is.
	Buyers, Merchants, Fees, Adjustments int64
}

type dailyReport struct {
	Balanced   bool
	Faults     []string
	Currencies []struct {
		Currency string
		Closing  struct {
			Totals
			Money, Difference int64
		}
	}
}

// CheckReport fails unless a region's report of a day adds up, and closes with the clients' own totals. Those are in CNY.
func CheckReport(ctx context.Context, client bench.HTTP, base, day string, want Totals) error {
	url := base + "/reports/" + day
	response, err := client.Send(ctx, http.MethodGet, url, "", "")
	switch {
	case err != nil:
	case response.Status == http.StatusNotFound, response.Status == http.StatusConflict && bytes.Contains(response.Body, []byte("old_format")):
		err = fmt.Errorf("%w: %s", ErrNoReport, response)
	case response.Status != http.StatusOK:
		err = errors.New(response.String())
	default:
		err = compareReport(response.Body, want)
	}
	if err != nil {
		return fmt.Errorf("GET %s: %w", url, err)
	}
	return nil
}

func compareReport(body []byte, want Totals) error {
	var report dailyReport
	if err := json.Unmarshal(body, &report); err != nil {
		return err
	}
	if len(report.Currencies) != 1 || report.Currencies[0].Currency != "CNY" {
		return fmt.Errorf("the clients have moved CNY and no other currency, but the report has %+v", report.Currencies)
	}
	got := report.Currencies[0].Closing
	money := got.Channels + got.Bank + got.Payouts + got.Exchange + got.BroughtForward
	owed := got.Buyers + got.Merchants + got.Fees + got.Adjustments
	switch {
	case money != owed, got.Money != money, got.Difference != 0:
		return fmt.Errorf("the report does not add up: %+v", got)
	case got.Totals != want:
		return fmt.Errorf("the report closes with %+v, but the clients' answers add up to %+v", got.Totals, want)
	case !report.Balanced, len(report.Faults) > 0:
		return fmt.Errorf("the report is not balanced: %q", report.Faults)
	}
	return nil
}

// Totals returns the report's figures after this client's openings and payments, without fees.
func (c *Client) Totals() Totals {
	opened, spent := int64(len(c.paid))*deposit, c.Sold()*price
	return Totals{Bank: opened, Buyers: opened - spent, Merchants: spent}
}
