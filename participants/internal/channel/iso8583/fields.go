package iso8583

import (
	"strconv"

	moov "github.com/moov-io/iso8583"
	"github.com/moov-io/iso8583/encoding"
	"github.com/moov-io/iso8583/field"
	"github.com/moov-io/iso8583/prefix"
)

// This file has the lengths of all ISO 8583:1987 fields. A reader needs them to skip the fields that it does not use.
// The library's own specification ends at field 64.

var (
	// fixedFields lists field numbers by their length. Binary fields are in hexadecimal, like the bitmap.
	fixedFields = map[int][]int{
		1:  {27, 66, 91},
		2:  {25, 26, 39, 67, 92},
		3:  {19, 20, 21, 22, 23, 24, 40, 49, 50, 51, 68, 69, 70},
		4:  {0, 13, 14, 15, 16, 17, 18, 71, 72},
		5:  {93},
		6:  {3, 11, 12, 38, 73},
		7:  {94},
		8:  {8, 9, 10, 41},
		9:  {28, 29, 30, 31},
		10: {7, 74, 75, 76, 77, 78, 79, 80, 81},
		12: {4, 5, 6, 37, 82, 83, 84, 85},
		15: {42},
		16: {52, 53, 64, 86, 87, 88, 89, 96, 128},
		17: {97},
		25: {98},
		40: {43},
		42: {90, 95},
	}
	// shortFields start with a two-digit length. All remaining fields have three digits.
	shortFields = []int{2, 32, 33, 34, 35, 44, 45, 99, 100, 101, 102, 103}

	spec = newSpec()
)

func newSpec() *moov.MessageSpec {
	fields := map[int]field.Field{
		1: field.NewBitmap(&field.Spec{Description: "Bitmap", Length: 8, Enc: encoding.BytesToASCIIHex, Pref: prefix.Hex.Fixed}),
	}
	define := func(number, length int, p prefix.Prefixer) {
		// Any byte is accepted, because names and chip data need not be ASCII.
		fields[number] = field.NewString(&field.Spec{Description: "Field " + strconv.Itoa(number), Length: length, Enc: encoding.Binary, Pref: p})
	}
	for number := 2; number <= 128; number++ {
		define(number, 999, prefix.ASCII.LLL)
	}
	for _, number := range shortFields {
		define(number, 99, prefix.ASCII.LL)
	}
	for length, numbers := range fixedFields {
		for _, number := range numbers {
			define(number, length, prefix.ASCII.Fixed)
		}
	}
	delete(fields, 65) // Its bit announces a third bitmap.
	return &moov.MessageSpec{Name: "Lockstep ISO 8583:1987 ASCII", Fields: fields}
}
