package channelfile

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/text/encoding/htmlindex"
)

// maxCamtElement bounds the memory that one entry, with its batch details, can take.
const maxCamtElement = 16 << 20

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
	Booked        camtDate `xml:"BookgDt"`
	BankReference string   `xml:"AcctSvcrRef"`
	Details       []struct {
		EndToEnd      string     `xml:"Refs>EndToEndId"`
		BankReference string     `xml:"Refs>AcctSvcrRef"`
		Amount        camtAmount `xml:"Amt"`
		OldAmount     camtAmount `xml:"AmtDtls>TxAmt>Amt"`
	} `xml:"NtryDtls>TxDtls"`
}

// readCamt streams an ISO 20022 camt.053 document.
func (r *reader) readCamt() error {
	in := &limited{r: r.in, check: func(n int64) error {
		if n > maxCamtElement {
			return fmt.Errorf("an element has more than %d bytes", maxCamtElement)
		}
		return nil
	}}
	d := xml.NewDecoder(in)
	d.CharsetReader = func(label string, input io.Reader) (io.Reader, error) {
		if r.in.transcoded {
			return input, nil
		}
		charset, err := htmlindex.Get(label)
		if err != nil {
			return nil, err
		}
		return charset.NewDecoder().Reader(input), nil
	}
	var s *bankStatement
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return nil
		}
		switch t := token.(type) {
		case xml.StartElement:
			if t.Name.Local == "Stmt" {
				s = &bankStatement{}
			} else if s != nil {
				in.n = 0
				err = r.camtElement(d, t, s)
			}
		case xml.EndElement:
			if t.Name.Local == "Stmt" && s != nil {
				err, s = r.endStatement(s), nil
			}
		}
		if err != nil {
			return fmt.Errorf("camt.053: %w", err)
		}
	}
}

// camtElement consumes one child of a statement.
func (r *reader) camtElement(d *xml.Decoder, start xml.StartElement, s *bankStatement) error {
	switch start.Name.Local {
	case "Acct":
		var account struct {
			IBAN  string `xml:"Id>IBAN"`
			Other string `xml:"Id>Othr>Id"`
		}
		err := d.DecodeElement(&account, &start)
		s.account = strings.TrimSpace(cmp.Or(account.IBAN, account.Other))
		return err
	case "Bal":
		var b camtBalance
		err := d.DecodeElement(&b, &start)
		balance := &bankBalance{strings.TrimSpace(b.Amount.Value), b.Amount.Currency, b.Date.day(), strings.TrimSpace(b.Direction) == "DBIT"}
		switch strings.TrimSpace(b.Type) {
		case "OPBD", "PRCD":
			s.opening = balance
		case "CLBD":
			s.closing = balance
		}
		return err
	case "Ntry":
		line, _ := d.InputPos()
		var e camtEntry
		if err := d.DecodeElement(&e, &start); err != nil {
			return err
		}
		return r.camtEntry(s, &e, int64(line))
	}
	return d.Skip()
}

// camtEntry delivers an entry, or each transaction of a batch whose details add up to it.
func (r *reader) camtEntry(s *bankStatement, e *camtEntry, line int64) error {
	if strings.TrimSpace(cmp.Or(e.Status.Code, e.Status.Text)) != "BOOK" {
		return nil
	}
	date, err := time.ParseInLocation(dayLayout, e.Booked.day(), r.m.zone)
	direction := strings.TrimSpace(e.Direction)
	if err != nil || direction != "CRDT" && direction != "DBIT" {
		return fmt.Errorf("line %d: the entry has no valid BookgDt or CdtDbtInd", line)
	}
	part := func(amount camtAmount, references ...string) bankEntry {
		value, ref := strings.TrimSpace(amount.Value), reference(references...)
		return bankEntry{line, ref, value, amount.Currency, direction == "DBIT", date, strings.Join([]string{e.Booked.day(), direction, value, amount.Currency, ref}, " ")}
	}
	parts := []bankEntry{part(e.Amount, e.BankReference, e.Reference)}
	if len(e.Details) == 1 {
		parts[0] = part(e.Amount, e.Details[0].EndToEnd, e.Details[0].BankReference, e.BankReference, e.Reference)
	} else {
		var batch []bankEntry
		for _, detail := range e.Details {
			batch = append(batch, part(cmp.Or(detail.Amount, detail.OldAmount), detail.EndToEnd, detail.BankReference))
		}
		if addsUp(batch, parts[0]) {
			parts = batch
		}
	}
	for _, p := range parts {
		if err := r.entry(s, p); err != nil {
			return err
		}
	}
	return nil
}

func addsUp(parts []bankEntry, total bankEntry) bool {
	left, err := scaled([]byte(total.amount), exponent(total.currency))
	for _, p := range parts {
		n, err := scaled([]byte(p.amount), exponent(p.currency))
		if err != nil || p.currency != total.currency {
			return false
		}
		left -= n
	}
	return err == nil && left == 0 && len(parts) > 0
}
