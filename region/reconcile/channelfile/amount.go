package channelfile

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"strconv"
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

// Decimal writes minor units with the currency's decimal places, such as 36.50.
func Decimal(minor int64, currency string) string { return withDecimals(minor, exponent(currency)) }

// Money is Decimal followed by the currency.
func Money(minor int64, currency string) string { return Decimal(minor, currency) + " " + currency }

func withDecimals(n int64, places int) string {
	digits, negative := strings.CutPrefix(strconv.FormatInt(n, 10), "-")
	if places > 0 {
		digits = strings.Repeat("0", max(0, places+1-len(digits))) + digits
		digits = digits[:len(digits)-places] + "." + digits[len(digits)-places:]
	}
	if negative {
		return "-" + digits
	}
	return digits
}

var ungrouped = regexp.MustCompile(`^\+?(-?)0*(\d*)(?:[.,](\d*?)0*)?$`)

// plainDecimal reads an amount from a format that never groups digits, so that 45.500 is not ambiguous.
func plainDecimal(text, currency string) (int64, error) {
	parts := ungrouped.FindStringSubmatch(strings.TrimSpace(text))
	if parts == nil || !strings.ContainsAny(text, "0123456789") {
		return 0, fmt.Errorf("%.40q is not a number", text)
	}
	if len(parts[3]) > exponent(currency) {
		return 0, fmt.Errorf("%.40q has more than %d decimal places", text, exponent(currency))
	}
	return scaled([]byte(parts[1]+cmp.Or(parts[2], "0")+"."+parts[3]), exponent(currency))
}

func (m *Mapping) wholeAmounts() bool { return m.Amount == "minor" || m.Amount == "hundredths" }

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
	if r.m.wholeAmounts() && bytes.ContainsAny(v, ".,") {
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
