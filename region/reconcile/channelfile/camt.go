package channelfile

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"strings"
	"time"
)

// These limits bound the memory that one entry, with its batch details, can take.
const (
	maxCamtElement = 16 << 20
	maxCamtDetails = 200_000
)

type camtAmount struct {
	Value    string `xml:",chardata"`
	Currency string `xml:"Ccy,attr"`
}

type camtDate struct {
	Date     string `xml:"Dt"`
	DateTime string `xml:"DtTm"`
}

// day returns the date part, as yyyymmdd.
func (d camtDate) day() string {
	text := strings.TrimSpace(cmp.Or(d.Date, d.DateTime))
	return strings.ReplaceAll(text[:min(len(text), 10)], "-", "")
}

type camtBalance struct {
	Type      string     `xml:"Tp>CdOrPrtry>Cd"`
	Subtype   string     `xml:"Tp>SubTp>Cd"`
	Amount    camtAmount `xml:"Amt"`
	Direction string     `xml:"CdtDbtInd"`
	Date      camtDate   `xml:"Dt"`
}

type camtEntry struct {
	Reference string     `xml:"NtryRef"`
	Amount    camtAmount `xml:"Amt"`
	Direction string     `xml:"CdtDbtInd"`
	Status    struct {
		Text string `xml:",chardata"` // up to version 6
		Code string `xml:"Cd"`
	} `xml:"Sts"`
	Booked        camtDate    `xml:"BookgDt"`
	BankReference string      `xml:"AcctSvcrRef"`
	ValueDate     camtDate    `xml:"ValDt"`
	Information   string      `xml:"AddtlNtryInf"`
	Details       camtDetails `xml:"NtryDtls>TxDtls"`
}

type camtDetail struct {
	EndToEnd      string     `xml:"Refs>EndToEndId"`
	BankReference string     `xml:"Refs>AcctSvcrRef"`
	Amount        camtAmount `xml:"Amt"`
	OldAmount     camtAmount `xml:"AmtDtls>TxAmt>Amt"`
	Direction     string     `xml:"CdtDbtInd"`
	Information   string     `xml:"RmtInf>Ustrd"`
}

type camtDetails []*camtDetail

func (list *camtDetails) UnmarshalXML(d *xml.Decoder, start xml.StartElement) error {
	if len(*list) == maxCamtDetails {
		return fmt.Errorf("a batch exceeds the limit of %d transactions", maxCamtDetails)
	}
	detail := &camtDetail{}
	*list = append(*list, detail)
	return d.DecodeElement(detail, &start)
}

// readCamt streams an ISO 20022 camt.053 document.
func (r *reader) readCamt() error {
	x := newBoundedXML(r.in, r.in.transcoded)
	var message pagination
	err := x.walk(func(start xml.StartElement) error {
		switch start.Name.Local {
		case "MsgPgntn":
			if err := x.decode(&message, start, maxCamtElement); err != nil {
				return err
			}
			return r.bank.messages.add(message)
		case "Stmt":
			s := &bankStatement{page: pagination{Number: message.Number}}
			if err := x.walk(func(child xml.StartElement) error { return r.camtElement(x, child, s) }); err != nil {
				return err
			}
			return r.endStatement(s)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("camt.053: %w", err)
	}
	return nil
}

// camtElement consumes one child of a statement.
func (r *reader) camtElement(x *boundedXML, start xml.StartElement, s *bankStatement) error {
	decode := func(into any) error { return x.decode(into, start, maxCamtElement) }
	switch start.Name.Local {
	case "Stmt":
		return errors.New("a statement is nested in another one")
	case "StmtPgntn":
		return decode(&s.page)
	case "ElctrncSeqNb":
		var number string
		err := decode(&number)
		s.sequence = ordinal(number)
		return err
	case "Acct":
		var account struct {
			IBAN  string `xml:"Id>IBAN"`
			Other string `xml:"Id>Othr>Id"`
		}
		err := decode(&account)
		s.account = strings.TrimSpace(cmp.Or(account.IBAN, account.Other))
		return err
	case "Bal":
		var b camtBalance
		err := decode(&b)
		s.camtBalance(b)
		return err
	case "Ntry":
		line, _ := x.tokens.source.InputPos()
		var e camtEntry
		if err := decode(&e); err != nil {
			return err
		}
		return r.camtEntry(s, &e, int64(line))
	}
	return x.Skip()
}

func (s *bankStatement) camtBalance(b camtBalance) {
	kind := strings.TrimSpace(b.Type)
	balance := &bankBalance{
		amount: b.Amount.Value, currency: b.Amount.Currency, date: b.Date.day(),
		debit: strings.TrimSpace(b.Direction) == "DBIT", interim: kind == "ITBD" || strings.TrimSpace(b.Subtype) == "INTM",
	}
	switch {
	case kind == "OPBD", kind == "PRCD", kind == "ITBD" && s.opening == nil:
		s.opening = balance
	case kind == "CLBD", kind == "ITBD" && s.closing == nil:
		s.closing = balance
	default:
		return
	}
	s.currency = cmp.Or(s.currency, balance.currency)
}

// camtEntry delivers an entry, or each transaction of a batch whose details add up to it.
func (r *reader) camtEntry(s *bankStatement, e *camtEntry, line int64) error {
	if strings.TrimSpace(cmp.Or(e.Status.Code, e.Status.Text)) != "BOOK" {
		return nil
	}
	day := cmp.Or(e.Booked.day(), e.ValueDate.day())
	date, err := time.ParseInLocation(dayLayout, day, r.m.zone)
	direction := strings.TrimSpace(e.Direction)
	if err != nil || direction != "CRDT" && direction != "DBIT" {
		return fmt.Errorf("line %d: the entry has no valid BookgDt or CdtDbtInd", line)
	}
	details, fallback := e.Details, reference(e.BankReference, e.Reference)
	if !e.splits() {
		whole := &camtDetail{}
		if len(details) == 1 {
			whole = details[0]
		}
		whole.Amount = e.Amount
		whole.Direction = direction
		details = camtDetails{whole}
	}
	for _, d := range details {
		part := bankEntry{
			line: line, endToEnd: reference(d.EndToEnd), fallback: reference(d.BankReference, fallback),
			amount: strings.TrimSpace(d.Amount.Value), currency: d.Amount.Currency, debit: d.Direction == "DBIT", date: date,
		}
		part.raw = strings.TrimSpace(fmt.Sprintf("%s %s %s %s %s %.500s", day, d.Direction, part.amount, part.currency, cmp.Or(part.endToEnd, part.fallback), cmp.Or(d.Information, e.Information)))
		if err := r.entry(s, part); err != nil {
			return err
		}
	}
	return nil
}

// splits completes the amount and direction of each detail, and reports whether they add up to the entry.
func (e *camtEntry) splits() bool {
	direction := strings.TrimSpace(e.Direction)
	total, err := signedAmount(e.Amount.Value, e.Amount.Currency, direction == "DBIT")
	if err != nil || len(e.Details) < 2 {
		return false
	}
	var net, gross int64
	for _, d := range e.Details {
		if d.Amount.Currency != e.Amount.Currency {
			d.Amount = d.OldAmount
		}
		d.Direction = cmp.Or(strings.TrimSpace(d.Direction), direction)
		n, err := signedAmount(d.Amount.Value, d.Amount.Currency, d.Direction == "DBIT")
		if err != nil || d.Amount.Currency != e.Amount.Currency {
			return false
		}
		net += n
		gross += max(n, -n)
	}
	if gross == max(total, -total) { // the details of a reversal may keep their original direction
		for _, d := range e.Details {
			d.Direction = direction
		}
		return true
	}
	return net == total
}
