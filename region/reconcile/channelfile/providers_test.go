package channelfile

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding/simplifiedchinese"
)

const camtSample = `<?xml version="1.0" encoding="ISO-8859-1"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:camt.053.001.08"><BkToCstmrStmt><Stmt><Acct><Id><IBAN>XX01</IBAN></Id></Acct>
<Bal><Tp><CdOrPrtry><Cd>PRCD</Cd></CdOrPrtry></Tp><Amt Ccy="EUR">5</Amt><CdtDbtInd>DBIT</CdtDbtInd><Dt><Dt>2026-12-30</Dt></Dt></Bal>
<Bal><Tp><CdOrPrtry><Cd>CLBD</Cd></CdOrPrtry></Tp><Amt Ccy="EUR">22.5</Amt><CdtDbtInd>CRDT</CdtDbtInd><Dt><Dt>2026-12-31</Dt></Dt></Bal>
<Ntry><Amt Ccy="EUR">30.00</Amt><CdtDbtInd>CRDT</CdtDbtInd><Sts><Cd>BOOK</Cd></Sts><BookgDt><Dt>2026-12-31</Dt></BookgDt><NtryDtls>
<TxDtls><Refs><EndToEndId>t1</EndToEndId></Refs><Amt Ccy="EUR">10</Amt></TxDtls><TxDtls><Refs><EndToEndId>t2</EndToEndId></Refs><Amt Ccy="EUR">20</Amt></TxDtls></NtryDtls></Ntry>
<Ntry><Amt Ccy="EUR">99</Amt><CdtDbtInd>CRDT</CdtDbtInd><Sts><Cd>PDNG</Cd></Sts></Ntry>
<Ntry><Amt Ccy="EUR">2.50</Amt><CdtDbtInd>DBIT</CdtDbtInd><Sts><Cd>BOOK</Cd></Sts><BookgDt><Dt>2026-12-31</Dt></BookgDt><AcctSvcrRef>fee</AcctSvcrRef></Ntry>
</Stmt></BkToCstmrStmt></Document>`

const mt940Sample = "{1:F01BANK}{4:\r\n:20:S\r\n:25:XX01\r\n:28C:9/1\r\n:60F:D261230EUR5,\r\n:61:2701021231CR10,NTRFt1//b1\r\n:86:one\r\ntwo\r\n:62M:C261231EUR5,\r\n-}\r\n" +
	":20:S\r\n:25:XX01\r\n:28C:9/2\r\n:60M:C261231EUR5,\r\n:61:261231C20,00NTRFt2\r\n:61:261231RC2,5NCHGNONREF//fee\r\n:62F:C261231EUR22,5\r\n"

const paypalSample = `"RH",2027/01/01 04:00:00 +0000,"A","ID",011
"CH","Invoice ID","Transaction Event Code","Transaction Completion Date","Transaction Debit or Credit","Gross Transaction Amount","Gross Transaction Currency","Custom Field"
"SB","p1","T0006",2026/12/31 02:00:00 -0800,"CR",700,"USD","cart 4"
"SB","p1","T1107",2026/12/31 11:00:00 +0000,"DR",200,"USD","r1"
"SB","","T0400",2026/12/31 12:00:00 +0000,"DR",50,"EUR",""
"SF","USD",700,200
"SC",3
"RF","USD",700,200,0,0,"CR",0,"CR",0,"CR",0,"CR",0,"CR",0,"CR",0,2
"RF","EUR",0,50,0,0,"CR",0,"CR",0,"CR",0,"CR",0,"CR",0,"CR",0,1
"FF",3
`

func describe(l Line) string {
	sign := "+"
	if l.Debit {
		sign = "-"
	}
	return fmt.Sprintf("%s%s/%s %s%d %s %s %s", l.Payment, l.Transfer, l.Refund, sign, l.Amount, l.Currency, l.State, time.UnixMilli(l.TimeMS).UTC().Format("2006-01-02T15"))
}

func TestShippedMappingsReadTheirFormats(t *testing.T) {
	bank := []string{"t1/ +1000 EUR none 2026-12-30T23", "t2/ +2000 EUR none 2026-12-30T23", "fee/ -250 EUR none 2026-12-30T23"}
	wechat, alipay := string(must(os.ReadFile("testdata/wechat_20261120.csv"))), string(decode(simplifiedchinese.GB18030, must(os.ReadFile("testdata/alipay_20261120.csv"))))
	alipay = strings.NewReplacer("8.00,8.00", "8.00,7.00", "44.50", "43.50", "茶杯", `12"杯`).Replace(alipay) + "#导出时间：[2026年11月21日 05:10:00]\n"
	gbk := func(text string) string { return encoded(simplifiedchinese.GB18030, text) }
	for _, c := range []struct {
		mapping, name, file string
		want                []string
	}{
		{"camt053", "statement_20261231.xml", camtSample, bank},
		{"mt940", "statement_20261231.sta", mt940Sample, bank},
		{"paypal", "STL-20261231.01.011.CSV", paypalSample, []string{"p1/ +700 USD paid 2026-12-31T10", "p1/r1 -200 USD paid 2026-12-31T11"}},
		{"stripe", "stripe_20261231.csv.gz", gzipped("reporting_category,gross,currency,created,refund_metadata[refund_no],payment_metadata[payment]\n" +
			"charge,1500,jpy,2026-12-31 10:00:00,,p1\nrefund,-0.5,usd,2026-12-31 11:00:00,r1,p2\npayout,-9,usd,2026-12-31 12:00:00,,\n"),
			[]string{"p1/ +1500 JPY paid 2026-12-31T10", "p2/r1 +50 USD paid 2026-12-31T11"}},
		{"adyen", "adyen_20261231.csv", "Merchant Reference,Creation Date,TimeZone,Type,Gross Currency,Gross Debit (GC),Gross Credit (GC),Modification Merchant Reference\n" +
			"p1,2026-12-31 11:00:00,CET,Settled,EUR,,7.00,capture\np1,2026-12-31 06:00:00,EST,Refunded,EUR,2.00,,r1\n,2026-12-31 12:00:00,CET,MerchantPayout,,,,\n",
			[]string{"p1/ +700 EUR paid 2026-12-31T10", "p1/r1 +200 EUR paid 2026-12-31T11"}},
		{"unionpay", "INN27010188ZM_123456789012345", fmt.Sprintf("%-35s%-31s%-46s%-33s\n", "S22", "1231233000", "000000000700", "p1"), []string{"p1/ +700 CNY paid 2026-12-31T15"}},
		{"wechat-funds", "wechat_funds_20261231.csv", gbk("记账时间,收支类型,收支金额（元）,业务凭证号\n`2026-12-31 18:00:00,`收入,`7.00,`t1\n`2026-12-31 19:00:00,`支出,`2.00,`t2\n资金流水总笔数,\n`2.0,`1,`7.00,`1,`2.00\n"),
			[]string{"t1/ +700 CNY none 2026-12-31T10", "t2/ -200 CNY none 2026-12-31T11"}},
		{"wechat", "wechat_20261120.csv", strings.Replace(wechat, "PROCESSING", "FAIL", 1),
			[]string{"pay_example0001/ +3650 CNY paid 2026-11-20T01", "pay_example0002/ +12000 CNY paid 2026-11-20T10", "pay_example0001/back-1 +650 CNY failed 2026-11-20T12"}},
		{"alipay", "2088_20261120.csv.zip", zipped(gbk("2088_20261120_业务明细(汇总).csv"), "summary", gbk("2088_20261120_业务明细.csv"), gbk(alipay)),
			[]string{"pay_example0003/ +3650 CNY paid 2026-11-20T01", "pay_example0004/ +800 CNY paid 2026-11-20T15", "pay_example0003/back-1 +650 CNY paid 2026-11-20T04"}},
	} {
		m := mapping(t, c.mapping)
		day, _, err := m.DayOfCopy(c.name)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		_, err = m.ReadDay(strings.NewReader(c.file), day, func(l *Line) error { got = append(got, describe(*l)); return nil }, func(b Bad) error { return fmt.Errorf("%+v", b) })
		if d := cmp.Diff(c.want, got); err != nil || d != "" {
			t.Errorf("%s: %v\n%s", c.mapping, err, d)
		}
	}
}

func TestIncompleteStatementsAreRefused(t *testing.T) {
	for name, file := range map[string]string{"camt053": camtSample, "mt940": mt940Sample, "paypal": paypalSample} {
		m := mapping(t, name)
		want := summarise(t, m, file)
		for n := range len(file) {
			if lines, _, _, err := readAll(m, file[:n]); err == nil && len(lines) != len(want) {
				t.Errorf("%s: the first %d bytes were accepted with %d lines", name, n, len(lines))
			}
		}
		if _, _, _, err := readAll(m, strings.NewReplacer(">2.50<", ">2.60<", "RC2,5", "RC2,6", `"DR",50`, `"DR",60`).Replace(file)); err == nil {
			t.Errorf("%s: an altered amount was accepted", name)
		}
	}
}

func TestWaivedTotalsAreAWarning(t *testing.T) {
	for name, want := range map[string]int{"stripe": 1, "adyen": 1, "unionpay": 1, "mt940": 1, "paypal": 0, "wechat": 0, "alipay": 0} {
		if got := mapping(t, name).Warnings(); len(got) != want {
			t.Errorf("%s: %q", name, got)
		}
	}
}
