package channelfile

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// exponent is the number of decimal places of a currency in ISO 4217.
func exponent(currency string) int {
	switch currency {
	case "BIF", "CLP", "DJF", "GNF", "ISK", "JPY", "KMF", "KRW", "PYG", "RWF", "UGX", "UYI", "VND", "VUV", "XAF", "XOF", "XPF":
		return 0
	case "BHD", "IQD", "JOD", "KWD", "LYD", "OMR", "TND":
		return 3
	case "CLF", "UYW":
		return 4
	}
	return 2
}

// minor reads an amount in minor units.
func (r *reader) minor(v []byte, currency string) (int64, error) {
	places := 0
	switch r.m.Amount {
	case "decimal":
		places = *r.m.Decimals
	case "major":
		places = exponent(currency)
	}
	if r.in.sheet != nil {
		v = sheetNumber(v)
	}
	if r.m.Amount == "minor" && bytes.ContainsAny(v, ".,") {
		return 0, fmt.Errorf("%q is not a whole number of minor units; check the mapping's amount", v)
	}
	if contradicts(v, currency) {
		return 0, fmt.Errorf("%q has the symbol of another currency than %s", v, currency)
	}
	return scaled(v, places)
}

// symbols are those of the currencies that are never written with another one.
var symbols = map[string]string{"USD": "$", "EUR": "€", "GBP": "£", "CNY": "¥￥", "JPY": "¥￥"}

// contradicts reports whether an amount has a symbol that cannot stand for its currency.
func contradicts(v []byte, currency string) bool {
	own, known := symbols[currency]
	return known && bytes.ContainsFunc(v, func(c rune) bool {
		return (c == '$' || c > unicode.MaxASCII) && unicode.Is(unicode.Sc, c) && !strings.ContainsRune(own, c)
	})
}

// scaled reads a number and multiplies it by 10^places. It refuses a number that would be rounded or is ambiguous.
func scaled(v []byte, places int) (int64, error) {
	digits, negative := bytes.CutPrefix(v, []byte("-"))
	whole, fraction, _ := bytes.Cut(digits, []byte("."))
	if len(whole) == 0 || !allDigits(whole) || !allDigits(fraction) || len(fraction) > places {
		var err error
		if whole, fraction, negative, err = formatted(string(v), places); err != nil {
			return 0, err
		}
	}
	if len(whole)+places > 18 {
		return 0, fmt.Errorf("%q has more than 18 digits", v)
	}
	var n int64
	for _, c := range whole {
		n = n*10 + int64(c-'0')
	}
	for i := range places {
		if n *= 10; i < len(fraction) {
			n += int64(fraction[i] - '0')
		}
	}
	if negative {
		n = -n
	}
	return n, nil
}

func allDigits(v []byte) bool {
	for _, c := range v {
		if c < '0' || c > '9' {
			return false
		}
	}
	return true
}

var (
	decoration    = strings.NewReplacer("¥", "", "￥", "", "$", "", "€", "", "£", "", "\u00a0", " ", "\u202f", " ", "’", "'", "−", "-")
	ambiguous     = regexp.MustCompile(`^[1-9]\d{0,2}[.,]\d{3}$`)
	decimalPoint  = regexp.MustCompile(`^(\d+|[1-9]\d{0,2}(?:[, ']\d{3})+)(?:\.(\d+))?$`)
	decimalComma  = regexp.MustCompile(`^(\d+|[1-9]\d{0,2}(?:[. ']\d{3})+),(\d*)$`)
	scientific    = regexp.MustCompile(`^[\d.,]+[eE][+-]?\d+$`)
	groupingMarks = strings.NewReplacer(",", "", ".", "", " ", "", "'", "")
)

// formatted reads a number as spreadsheets display it: 1,234.50, 1.234,50, (6.50), +7 or $25.00.
func formatted(text string, places int) (whole, fraction []byte, negative bool, err error) {
	s := strings.TrimSpace(decoration.Replace(text))
	switch {
	case strings.HasPrefix(s, "(") && strings.HasSuffix(s, ")"):
		s, negative = s[1:len(s)-1], true
	case strings.HasPrefix(s, "-"):
		s, negative = s[1:], true
	case strings.HasSuffix(s, "-"):
		s, negative = s[:len(s)-1], true
	default:
		s = strings.TrimPrefix(s, "+")
	}
	if s = strings.TrimSpace(s); ambiguous.MatchString(s) {
		return nil, nil, false, fmt.Errorf("%q is ambiguous: the separator may mark thousands or decimals; export amounts without grouping", text)
	}
	parts := decimalPoint.FindStringSubmatch(s)
	if parts == nil {
		parts = decimalComma.FindStringSubmatch(s)
	}
	if parts == nil && scientific.MatchString(s) {
		return nil, nil, false, fmt.Errorf("%q is in scientific notation, which may have lost digits; export plain numbers", text)
	}
	if parts == nil {
		return nil, nil, false, fmt.Errorf("%q is not a number", text)
	}
	if fraction = []byte(strings.TrimRight(parts[2], "0")); len(fraction) > places {
		return nil, nil, false, fmt.Errorf("%q has more than %d decimal places", text, places)
	}
	return []byte(groupingMarks.Replace(parts[1])), fraction, negative, nil
}
