package channelfile

import (
	"strings"
	"testing"
)

func TestReadableMoneyIsNotABadLine(t *testing.T) {
	for row, want := range map[string]string{
		"charge,9.10,1500,jpy,p": "p=1500 JPY", "charge,9.10,,,p": "p=9.10 EUR", "charge,9.10,,,": "=9.10 EUR unreferenced",
		"refund,-2,,,p": "p=-2.00 EUR refund", "refund_failure,2,,,p": "p=2.00 EUR failed refund", "network_cost,-2,,,": "=-2.00 EUR fee",
		"dispute,-2,3,usd,p": "p=-3.00 USD dispute", "dispute_reversal,2,,,p": "p=2.00 EUR dispute", "topup,2,,,": "=2.00 EUR adjustment",
		"charge,-2,,,p": "p=-2.00 EUR adjustment", ",2,,,p": "error: state", "dispute,0,,,p": "p=0.00 EUR dispute", "dispute,,,,p": "error: amount",
		"dispute,x,,,p": "error: amount", "charge,2,3,,p": "error: order_currency",
	} {
		wantOutline(t, mapping(t, "stripe"), "created,currency,reporting_category,gross,customer_facing_amount,customer_facing_currency,payment_metadata[payment]\n2026-03-01 10:00:00,eur,"+row, want)
	}
	for row, want := range map[string]string{"p,Chargeback,EUR,2,,EUR,9": "p=-2.00 EUR dispute", "p,Refunded,EUR,2,,,": "p=-2.00 EUR refund", ",MiscCosts,,,,USD,9": "=-9.00 USD fee"} {
		wantOutline(t, mapping(t, "adyen"), "Creation Date,TimeZone,Merchant Reference,Type,Gross Currency,Gross Debit (GC),Gross Credit (GC),Net Currency,Net Debit (NC)\n2026-03-01 10:00:00,CET,"+row, want)
	}
	wantOutline(t, mapping(t, "paypal"), strings.Replace(paypalSample, "T1107", "T1201", 1), "p1=7.00 USD, p1=-2.00 USD dispute")
}

func TestPayPalWritesYenInHundredths(t *testing.T) {
	yen := strings.ReplaceAll(paypalSample, "USD", "JPY")
	wantOutline(t, mapping(t, "paypal"), yen, "p1=7 JPY, p1=-2 JPY")
	wantOutline(t, mapping(t, "paypal"), strings.ReplaceAll(yen, "700", "750"), "error: decimal places")
}

func TestABillNeedsNoDirectionColumn(t *testing.T) {
	m := mapping(t, "mt940")
	m.Format, m.Totals, m.Currency, m.Time = "csv", "none", "EUR", "2006-01-02"
	m.Fields = map[string]Field{"time": {Column: 1}, "transfer": {Column: 2}, "amount": {Column: 3}, "debit_amount": {Column: 4}}
	must(0, m.Check())
	wantOutline(t, m, "2026-03-01,a,5,\n2026-03-01,b,-6,\n2026-03-01,,,7\n", "a=0.05 EUR, b=-0.06 EUR, =-0.07 EUR unreferenced")
	wantOutline(t, m, "2026-03-01,a,5,6\n", "error: both")
}
