package sidecar

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strings"
	"time"
	"unicode"
	"uuid"

	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file makes the values that a unique column has while its row waits for another row.

// placeholders returns values that no other row is likely to have. A CHECK may need a text's punctuation, its start or its end.
// The first value keeps nothing else of the current one, because a deleted row keeps it until it can be removed.
func (f *field) placeholders(current string) []string {
	isNullable := !f.sql.NotNull && f.argument("") == nil
	if f.Type != textType || isNullable {
		return []string{f.placeholderValue(current)}
	}
	runes := []rune(f.plain(current))
	half := len(runes) / 2
	var values []string
	for _, text := range []string{scrambled(runes), string(runes[:half]) + scrambled(runes[half:])} {
		if value, isValid := f.canonical(text); isValid && value != current {
			values = append(values, value)
		}
	}
	return append(values, f.placeholderValue(current))
}

// scrambled replaces each letter and digit by a random one.
func scrambled(runes []rune) string {
	const digits, letters = 10, 26
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsDigit(r):
			return '0' + rune(newIntegerID()%digits)
		case unicode.IsUpper(r):
			return 'A' + rune(newIntegerID()%letters)
		case unicode.IsLetter(r):
			return 'a' + rune(newIntegerID()%letters)
		}
		return r
	}, string(runes))
}

// placeholderValue returns NULL or a random value. A text keeps its end.
func (f *field) placeholderValue(current string) string {
	const daysBefore1980 = 3650
	random := newIntegerID()
	moment := time.Unix(1+random%(daysBefore1980*24*60*60), 0).UTC()
	var text string
	switch {
	case !f.sql.NotNull && f.argument("") == nil:
		return ""
	case f.Type == uuidType:
		text = uuid.New().String()
	case f.Type == timestampType:
		text = moment.Format(time.RFC3339)
	case f.Type == dateType:
		text = moment.Format(time.DateOnly)
	case f.sql.Class == catalog.Integer:
		text = fmt.Sprint(f.sql.Most - random%(f.sql.Most/2))
	default:
		const randomLength = 8
		runes := []rune(f.plain(current))
		if f.sql.Size > 0 && len(runes)+randomLength > f.sql.Size {
			runes = runes[min(randomLength, len(runes)):]
		}
		text = strings.ToLower(rand.Text()[:min(randomLength, cmp.Or(f.sql.Size, randomLength))]) + string(runes)
	}
	if value, isValid := f.canonical(text); isValid && f.fitError(value) == nil {
		return value
	}
	return current
}
