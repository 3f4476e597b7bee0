package record

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"
)

func TestACompressedRecordDecodesLikeAPlainOne(t *testing.T) {
	defer SetFormat(0)
	rapid.Check(t, func(t *rapid.T) {
		drawn := drawTx(t)
		var decoded [2]*Tx
		for i, version := range []int{CompressedFormat - 1, CompressedFormat} {
			SetFormat(version)
			raw, err := (&Tx{State: drawn.State, Timeline: drawn.Timeline}).Encode()
			if err == nil {
				decoded[i], err = Decode(raw)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if !Searchable(decoded[0].Closed) || !Searchable(decoded[0].Progress) {
			t.Fatal("an older format was compressed")
		}
		if !reflect.DeepEqual(decoded[0].State, decoded[1].State) || !reflect.DeepEqual(decoded[0].Timeline, decoded[1].Timeline) {
			t.Fatalf("got %+v, want %+v", decoded[1], decoded[0])
		}
	})
}

func TestADamagedCompressedPartIsNeverMisread(t *testing.T) {
	defer SetFormat(0)
	SetFormat(CompressedFormat)
	part := bytes.Repeat([]byte("lockstep://payments/buyer/pay/confirm"), 12)
	stored, err := compress(part, nil)
	if err != nil || len(stored) > len(part)/4 || Searchable(stored) {
		t.Fatalf("%d bytes are stored as %d: %v", len(part), len(stored), err)
	}
	for i := len(compressedHeader); i < len(stored); i++ {
		flipped := bytes.Clone(stored)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, stored[:i]} {
			if got, err := expand(damaged); !errors.Is(err, ErrCorrupt) && !bytes.Equal(got, part) {
				t.Errorf("damage at byte %d gives %q, %v", i, got, err)
			}
		}
	}
}
