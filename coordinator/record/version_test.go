package record

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/format"
)

func TestNewerFormatIsNotReportedAsCorrupt(t *testing.T) {
	encode := func(m proto.Message) []byte {
		raw, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	decodeRecord := func(r *recordpb.Record) error { _, err := Decode(encode(r)); return err }
	decodeEvent := func(raw []byte) error { _, err := DecodeEvent(raw); return err }
	closed := encode(&recordpb.Closed{FormatVersion: 5})
	for name, err := range map[string]error{
		"record":                        decodeRecord(&recordpb.Record{FormatVersion: 5}),
		"closed part":                   decodeRecord(&recordpb.Record{Closed: closed}),
		"progress part":                 decodeRecord(&recordpb.Record{Progress: encode(&recordpb.Progress{FormatVersion: 5})}),
		"event of a new kind":           decodeEvent(encode(&recordpb.Event{FormatVersion: 2, Kind: 9})),
		"event body":                    decodeEvent(encode(&recordpb.Event{Body: closed})),
		"event that does not unmarshal": decodeEvent(append(encode(&recordpb.Event{FormatVersion: 2}), 0xff)),
	} {
		if !errors.Is(err, format.ErrNewer) || errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %v, want only ErrNewer", name, err)
		}
	}
	for version, want := range map[uint32]error{0: nil, 1: nil, 2: format.ErrNewer, 1 << 31: format.ErrMarker} {
		seal := &recordpb.Event{Kind: uint32(KindSeal), Epoch: 101, Seq: 1, Chain: make([]byte, 32), FormatVersion: version}
		if err := decodeEvent(encode(seal)); !errors.Is(err, want) {
			t.Errorf("seal of version %d: got %v, want %v", version, err, want)
		}
	}
}

func TestOnlyAnUndecidedGlobalSagaIsRefusedByOlderReleases(t *testing.T) {
	older := format.Record
	older.Version = CompressedFormat
	for _, state := range []txn.State{
		{Mode: txn.ModeSaga, Phase: txn.PhaseRunning, Opt: txn.Options{Durability: txn.Global}},
		{Mode: txn.ModeSaga, Phase: txn.PhaseRunning},
		{Mode: txn.ModeSaga, Phase: txn.PhaseAborting, Opt: txn.Options{Durability: txn.Global}},
		{Mode: txn.ModeTCC, Phase: txn.PhaseRunning, Opt: txn.Options{Durability: txn.Global}},
	} {
		raw, err := (&Tx{State: state}).Encode()
		want := state.Mode == txn.ModeSaga && state.Phase == txn.PhaseRunning && state.Opt.Durability == txn.Global
		if isRefused := errors.Is(checkVersion(older, raw), format.ErrNewer); err != nil || isRefused != want {
			t.Errorf("a %s %s that is %s: refused %v, %v", state.Opt.Durability, state.Mode, state.Phase, isRefused, err)
		}
	}
}
