package channelfile

import (
	"regexp"
	"strings"
)

// maxEndToEndID is the length that ISO 20022 allows.
const maxEndToEndID = 35

var (
	subfieldStart = regexp.MustCompile(`^\s*\d{0,4}([?>~^<@])\d\d`)
	erefKeyword   = regexp.MustCompile(`EREF[+:] *`)
	nextKeyword   = regexp.MustCompile(`(?:[EKM]REF|CRED|DEBT|SVWZ|ABW[AE]|COAM|OAMT|IBAN|BIC|PURP|MTLG|SQTP|ORCR|ORMR|DDAT|[AB]NAM|[BR]REF)[+:]`)
	// An id may contain slashes, so only a known code or an empty value ends it.
	nextCode = regexp.MustCompile(`//|/(?:[EIKMP]REF|ORDP|BENM|NAME|REMI|CNTP|MARF|CSID|RTRN|PURP|ULT[BCD]|TRTP|TRCD|IBAN|BIC|ADDR|ISDT|ACCW|CHGS|EXCH|OCMT|SVCL|NRTX|SWOC|SWOD|CDTRREF|CDTRREFTP|ID)/`)
)

// endToEndID finds the end-to-end id in the lines of an MT940 :86: field, or returns "".
func endToEndID(lines []string) string {
	var joined strings.Builder
	for _, line := range lines {
		if strings.HasSuffix(line, "  ") { // padding; a single space may be part of wrapped text
			line = strings.TrimRight(line, " ")
		}
		joined.WriteString(line)
	}
	text := joined.String()
	if start := subfieldStart.FindStringSubmatch(text); start != nil && !strings.Contains(text, "/EREF/") {
		return idInSubfields(strings.Split(text, start[1])[1:])
	}
	if _, rest, ok := strings.Cut(text, "/EREF/"); ok {
		return strings.Trim(nextCode.Split("/"+rest, 2)[0], "/ ")
	}
	if id, delimited := idAfterKeyword(text); delimited && len(id) <= maxEndToEndID {
		return id
	}
	id, _ := idAfterKeyword(strings.Join(lines, " ")) // in free text, the id is one word
	id, _, _ = strings.Cut(id, " ")
	return id
}

// idInSubfields reads the German layout. Subfields 20 to 29 and 60 to 63 form one text, in which a value runs to the next keyword.
func idInSubfields(subfields []string) string {
	var purpose []string
	for _, s := range subfields {
		if len(s) > 2 && (s[0] == '2' || s[0] == '6') {
			purpose = append(purpose, s[2:])
		}
	}
	id, delimited := idAfterKeyword(strings.Join(purpose, ""))
	if !delimited && len(id) > maxEndToEndID { // free text follows without a keyword
		id, _ = idAfterKeyword(strings.Join(purpose, "\n"))
		id, _, _ = strings.Cut(id, "\n")
	}
	return id
}

// idAfterKeyword returns the text after EREF, and whether another keyword ends it.
func idAfterKeyword(text string) (id string, delimited bool) {
	at := erefKeyword.FindStringIndex(text)
	if at == nil {
		return "", false
	}
	parts := nextKeyword.Split(text[at[1]:], 2)
	return strings.TrimSpace(parts[0]), len(parts) == 2
}
